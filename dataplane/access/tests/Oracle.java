// Asks Kafka's own classes. Each line of the file is a command with words between bars, and gets one line as its answer.

import java.lang.reflect.Proxy;
import java.net.InetAddress;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.acl.AclOperation;
import org.apache.kafka.common.acl.AclPermissionType;
import org.apache.kafka.common.metrics.Metrics;
import org.apache.kafka.common.metrics.Quota;
import org.apache.kafka.common.metrics.internals.PluginMetricsImpl;
import org.apache.kafka.common.resource.PatternType;
import org.apache.kafka.common.resource.ResourcePattern;
import org.apache.kafka.common.resource.ResourceType;
import org.apache.kafka.common.security.auth.KafkaPrincipal;
import org.apache.kafka.common.utils.Time;
import org.apache.kafka.metadata.authorizer.StandardAcl;
import org.apache.kafka.metadata.authorizer.StandardAuthorizer;
import org.apache.kafka.network.Session;
import org.apache.kafka.security.authorizer.AclEntry;
import org.apache.kafka.server.authorizer.Action;
import org.apache.kafka.server.authorizer.AuthorizableRequestContext;
import org.apache.kafka.server.authorizer.AuthorizationResult;
import org.apache.kafka.server.authorizer.internals.CidrUtils;
import org.apache.kafka.server.config.ClientQuotaManagerConfig;
import org.apache.kafka.server.quota.ClientQuotaEntity.ConfigEntity;
import org.apache.kafka.server.quota.ClientQuotaManager;
import org.apache.kafka.server.quota.QuotaType;

public class Oracle {
    private final StandardAuthorizer authorizer = new StandardAuthorizer();
    private AuthorizableRequestContext caller;
    private ClientQuotaManager quotas;

    public static void main(String[] arguments) throws Exception {
        Oracle oracle = new Oracle();
        oracle.authorizer.withPluginMetrics(new PluginMetricsImpl(new Metrics(), Map.of()));
        oracle.authorizer.completeInitialLoad();
        StringBuilder answers = new StringBuilder();
        try {
            for (String line : Files.readAllLines(Path.of(arguments[0]))) {
                answers.append(oracle.answer(line.split("\\|", -1))).append('\n');
            }
        } finally {
            oracle.stopQuotas();
        }
        System.out.print(answers);
    }

    private Object answer(String[] words) throws Exception {
        return switch (words[0]) {
            case "operations" -> operations(type(words[1]), words[2]);
            case "some" -> authorizer.authorizeByResourceType(caller, operation(words[1]), type(words[2]))
                    == AuthorizationResult.ALLOWED;
            case "network" -> isNetwork(words[1]);
            case "use", "try" -> use(words);
            default -> {
                change(words);
                yield "";
            }
        };
    }

    private void change(String[] words) throws Exception {
        switch (words[0]) {
            case "authorizer" -> {
                authorizer.configure(Map.of("super.users", words[1], "allow.everyone.if.no.acl.found", words[2]));
                authorizer.loadSnapshot(Map.of());
            }
            case "add" -> authorizer.addAcl(id(words[1]), new StandardAcl(type(words[2]), words[3],
                    PatternType.fromCode(Byte.parseByte(words[4])), words[5], words[6], operation(words[7]),
                    AclPermissionType.fromCode(Byte.parseByte(words[8]))));
            case "remove" -> authorizer.removeAcl(id(words[1]));
            case "caller" -> caller = caller(new KafkaPrincipal(words[1], words[2]), InetAddress.getByName(words[3]));
            case "windows" -> {
                stopQuotas();
                var windows = new ClientQuotaManagerConfig(Integer.parseInt(words[1]), Integer.parseInt(words[2]));
                quotas = new ClientQuotaManager(windows, new Metrics(), QuotaType.FETCH, Time.SYSTEM, "");
            }
            case "quota" -> quotas.updateQuota(
                    entity(words[1], ClientQuotaManager.DEFAULT_USER_ENTITY, new ClientQuotaManager.UserEntity(words[1])),
                    entity(words[2], ClientQuotaManager.DEFAULT_USER_CLIENT_ID, new ClientQuotaManager.ClientIdEntity(words[2])),
                    Optional.of(Quota.upperBound(Double.parseDouble(words[3]))));
            default -> throw new IllegalArgumentException(words[0]);
        }
    }

    private int operations(ResourceType type, String name) {
        int bits = 0;
        for (AclOperation operation : AclEntry.supportedOperations(type)) {
            var action = new Action(operation, new ResourcePattern(type, name, PatternType.LITERAL), 1, false, false);
            if (authorizer.authorize(caller, List.of(action)).get(0) == AuthorizationResult.ALLOWED) {
                bits |= 1 << operation.code();
            }
        }
        return bits;
    }

    // "try" takes a throttled amount back, as Fetch does.
    private int use(String[] words) {
        Session session = new Session(new KafkaPrincipal("User", words[1]), InetAddress.getLoopbackAddress());
        double amount = Double.parseDouble(words[3]);
        long now = Long.parseLong(words[4]);
        int throttle = quotas.maybeRecordAndGetThrottleTimeMs(session, words[2], amount, now);
        if (throttle > 0 && words[0].equals("try")) {
            quotas.unrecordQuotaSensor(session, words[2], amount, now);
        }
        return throttle;
    }

    private void stopQuotas() {
        if (quotas != null) {
            quotas.initiateShutdown();
        }
    }

    private static boolean isNetwork(String host) {
        try {
            CidrUtils.validate(host);
            return true;
        } catch (IllegalArgumentException refused) {
            return false;
        }
    }

    private static Optional<ConfigEntity> entity(String word, ConfigEntity byDefault, ConfigEntity named) {
        return word.equals("-") ? Optional.empty() : Optional.of(word.equals("*") ? byDefault : named);
    }

    private static AuthorizableRequestContext caller(KafkaPrincipal principal, InetAddress address) {
        Map<String, Object> answers = Map.of("principal", principal, "clientAddress", address, "requestType", 0);
        Class<?>[] types = {AuthorizableRequestContext.class};
        return (AuthorizableRequestContext) Proxy.newProxyInstance(
                types[0].getClassLoader(), types, (proxy, method, none) -> answers.get(method.getName()));
    }

    private static Uuid id(String word) {
        return new Uuid(1, Long.parseLong(word));
    }

    private static ResourceType type(String word) {
        return ResourceType.fromCode(Byte.parseByte(word));
    }

    private static AclOperation operation(String word) {
        return AclOperation.fromCode(Byte.parseByte(word));
    }
}
