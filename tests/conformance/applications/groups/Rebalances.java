// Runs the members of some groups under load, as tests/src/cluster/groups commands. tests/CLUSTERS.md lists the checks.
// Arguments: the bootstrap addresses, and a folder for state.
//
// Each line of the input is a step, followed by words of the form GROUP:PROTOCOL. These groups take the step at the
// same time, and a new member gets that protocol. The answer is a line of JSON, with one result for each group.
// If a step fails, the process ends with the code 1.

import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import org.apache.kafka.clients.admin.Admin;

public final class Rebalances {
    private final Findings findings = new Findings();
    private final Map<String, Object> common = new HashMap<>();
    private final Map<String, Group> groups = new HashMap<>();
    private final ExecutorService steps = Executors.newCachedThreadPool();
    private final Admin admin;
    private final Load load;

    private Rebalances(String bootstrap, String folder) {
        FenceWatch.install(findings);
        Thread.setDefaultUncaughtExceptionHandler((thread, thrown) -> findings.add(thread.getName(), thrown));
        common.put("bootstrap.servers", bootstrap);
        common.put("state.dir", folder);
        common.put("default.api.timeout.ms", (int) Findings.PATIENCE.toMillis());
        common.put("retry.backoff.max.ms", 200);
        common.put("reconnect.backoff.max.ms", 200);
        common.put("enable.metrics.push", false);
        common.put("metric.reporters", "");
        // A secured run gives its settings as system properties.
        System.getProperties().stringPropertyNames().stream().filter(name -> name.startsWith("client."))
            .forEach(name -> common.put(name.substring("client.".length()), System.getProperty(name)));
        admin = Admin.create(common);
        load = new Load(common, findings);
        load.start();
    }

    private Object take(String step, Group group, Group.Protocol protocol) throws Exception {
        return switch (step) {
            case "join" -> group.join(protocol);
            case "leave" -> group.leave();
            case "open" -> group.openRebalance(protocol);
            case "release-others" -> group.releaseOthers();
            case "heartbeats" -> group.awaitHeartbeats();
            case "settle" -> group.settle();
            case "finish" -> group.finish(load.finish());
            case "findings" -> findings.all();
            default -> throw new IllegalArgumentException("there is no step " + step);
        };
    }

    private List<Object> answer(List<String> words) throws Exception {
        List<Future<Object>> running = new ArrayList<>();
        for (String word : words.subList(1, words.size())) {
            String[] parts = word.split(":");
            Group group = groups.computeIfAbsent(parts[0], id -> new Group(id, common, admin, findings));
            Group.Protocol protocol = Group.Protocol.valueOf(parts[1].toUpperCase(Locale.ROOT));
            running.add(steps.submit(() -> take(words.get(0), group, protocol)));
        }
        List<Object> results = new ArrayList<>();
        for (Future<Object> step : running) {
            results.add(step.get());
        }
        return results;
    }

    public static void main(String[] arguments) {
        Rebalances rebalances = new Rebalances(arguments[0], arguments[1]);
        ObjectMapper json = new ObjectMapper();
        try (BufferedReader in = new BufferedReader(new InputStreamReader(System.in))) {
            for (String line = in.readLine(); line != null; line = in.readLine()) {
                System.err.println("STEP: " + line);
                System.out.println(json.writeValueAsString(rebalances.answer(List.of(line.split(" ")))));
            }
        } catch (Exception thrown) {
            thrown.printStackTrace();
            rebalances.groups.values().forEach(System.err::println);
            System.err.println("FAILED: " + thrown);
            Runtime.getRuntime().halt(1);
        }
        Runtime.getRuntime().halt(0);
    }
}
