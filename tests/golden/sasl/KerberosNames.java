// Writes kerberos-names.tsv: rules, a principal, and what Apache Kafka makes of both in the default realm A.COM.
//     java -cp 'target/kafka-libs/*' tests/golden/sasl/KerberosNames.java > tests/golden/sasl/kerberos-names.tsv

import java.io.IOException;
import java.util.List;
import org.apache.kafka.common.security.kerberos.KerberosName;
import org.apache.kafka.common.security.kerberos.KerberosShortNamer;

public class KerberosNames {
    static final List<String> PRINCIPALS = List.of(
        "Anna@A.COM", "Anna@B.COM", "Anna@a.com", "App.banana/Host.a.com@A.COM", "kafka/admin@B.COM", "a/b/c@A.COM");

    static final List<String> RULES = List.of(
        "DEFAULT",
        "RULE:[1:$1]",
        "RULE:[1:$1]/L,RULE:[2:$2]/U",
        "RULE:[1:$1]L,RULE:[2:$1-$2.$0]U",
        "RULE:[1:$1]/,DEFAULT",
        "RULE:[1:$1@$0](.*@B\\.COM)s/@.*//,DEFAULT",
        "RULE:[1:$1@$0](.*@B\\.COM)s/@.*///L,RULE:[2:$1@$0](kafka@.*)s/.*/node/,DEFAULT",
        "RULE:[1:$1@$0],DEFAULT",
        "RULE:[2:$1/$2],DEFAULT",
        "RULE:[1:$1](Ann),RULE:[2:$1](App)",
        "RULE:[1:$1]s/n/x/,RULE:[2:$1]s/a/x/",
        "RULE:[1:$1]s/n/x/g,RULE:[2:$1]s/a/x/g/U",
        "RULE:[1:$1]s/n/x/gL,RULE:[2:$1]s/a/x/U",
        "RULE:[1:$1]s/.*/x/g,RULE:[2:$1]s//-/g",
        "RULE:[2:$1](App\\..*)s/App\\.(.*)/$1/g,DEFAULT",
        "RULE:[2:$1:$2]s/(\\w+):(?<host>\\w+)/${host}\\$$1/",
        "RULE:[1:$1]s/A(n)/$2/,RULE:[2:$1]s/App/$/",
        "RULE:[1:$2],DEFAULT",
        "RULE:[2:$],DEFAULT",
        "RULE:[1:fixed],RULE:[2:]",
        "RULE:[0:$0],RULE:[3:$1],RULE:[01:$01]");

    static final List<String> MALFORMED = List.of(
        "default", "DEFAULT/L", "RULE:[:$1]", "RULE:[+1:$1]", "RULE:[1]", "RULE:[1:$1", "RULE:[1:$1](a", "RULE:[1:$1]([)",
        "RULE:[1:$1]((a|b))", "RULE:[1:$1]s/a/b", "RULE:[1:$1]s/a", "RULE:[1:$1]s/(/b/", "RULE:[1:$1]/l", "RULE:[1:$1]/LU",
        "RULE:[1:$1]//L", "RULE:[1:$1]g", "RULE:[1:$1]s/a/b/L/g", "RULE:[1:$1] DEFAULT", "DEFAULT,RULE:");

    static String outcome(String rules, String principal) {
        KerberosShortNamer namer;
        try {
            namer = KerberosShortNamer.fromUnparsedRules("A.COM", List.of(rules.split(",")));
        } catch (IllegalArgumentException invalid) {
            return "invalid";
        }
        try {
            return "User:" + namer.shortName(KerberosName.parse(principal));
        } catch (IOException | RuntimeException refused) {
            return "refused";
        }
    }

    static void print(String rules, String principal) {
        System.out.println(rules + "\t" + principal + "\t" + outcome(rules, principal));
    }

    public static void main(String[] arguments) {
        RULES.forEach(rules -> PRINCIPALS.forEach(principal -> print(rules, principal)));
        MALFORMED.forEach(rules -> print(rules, PRINCIPALS.getFirst()));
    }
}
