// Finds fenced members in the log of Kafka's client. A fenced member joins again by itself. Kafka Streams does not tell
// the application of that, and a consumer does so only if it had partitions.

import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

final class FenceWatch extends PrintStream {
    private static final Pattern FENCED = Pattern.compile("groupId=(\\w+)\\] (.* transitioned from \\w+ to FENCED)");

    private final Findings findings;

    private FenceWatch(Findings findings) {
        super(System.err, true);
        this.findings = findings;
    }

    /** Must run before the first client logs. */
    static void install(Findings findings) {
        System.setErr(new FenceWatch(findings));
        String common = System.getProperty("log4j2.configurationFile");
        var own = FenceWatch.class.getResource("members.properties");
        System.setProperty("log4j2.configurationFile", common + "," + own);
    }

    /** Log4j writes each line with one call. */
    @Override
    public void write(byte[] bytes, int start, int length) {
        super.write(bytes, start, length);
        Matcher line = FENCED.matcher(new String(bytes, start, length, StandardCharsets.UTF_8));
        if (line.find()) {
            findings.add(line.group(1) + ": a member was fenced: " + line.group(2));
        }
    }
}
