package pollux.junit;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.RandomAccessFile;
import java.io.UncheckedIOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** A broker that runs in memory and on a free port. It stops at {@link #close}, or with this JVM. */
public final class Pollux implements AutoCloseable {
    /** An address has no character that JSON escapes. So the users' class path needs no library for this one line. */
    private static final Pattern ADDRESS = Pattern.compile("\"bootstrap\":\"([^\"]+)\"");

    private final Process process;
    private final RandomAccessFile log;
    private String bootstrapServers;
    private String lastLog;

    private Pollux(Process process, RandomAccessFile log) {
        this.process = process;
        this.log = log;
    }

    /** Starts one node, and returns when it serves clients. */
    public static Pollux start() {
        return builder().start();
    }

    /** For a broker with other settings, or with several nodes. */
    public static PolluxBuilder builder() {
        return new PolluxBuilder();
    }

    /** The value for {@code bootstrap.servers} of a client. */
    public String bootstrapServers() {
        return bootstrapServers;
    }

    /** What the broker has logged so far. */
    public synchronized String log() {
        if (lastLog != null) {
            return lastLog;
        }
        try {
            byte[] bytes = new byte[Math.toIntExact(log.length())];
            log.seek(0);
            log.readFully(bytes);
            return new String(bytes, UTF_8);
        } catch (IOException error) {
            throw new UncheckedIOException("cannot read the log of Pollux", error);
        }
    }

    /** Stops the broker, and waits for its end. The broker limits the time of its own stop. */
    @Override
    public synchronized void close() {
        process.destroy();
        process.onExit().join();
        try (log) {
            lastLog = log();
        } catch (IOException error) {
            throw new UncheckedIOException("cannot close the log of Pollux", error);
        }
    }

    static Pollux run(List<String> command, Duration timeout) {
        Pollux pollux;
        try {
            pollux = spawn(command);
        } catch (IOException error) {
            throw new UncheckedIOException("cannot create a file for the log of Pollux; check java.io.tmpdir", error);
        }
        try {
            pollux.bootstrapServers = pollux.readAddress(timeout);
            return pollux;
        } catch (IOException fault) {
            pollux.process.destroyForcibly();
            pollux.close();
            String message = command.get(0) + " " + fault.getMessage() + ". " + pollux.describeLog();
            throw new IllegalStateException(message, fault.getCause());
        }
    }

    private static Pollux spawn(List<String> command) throws IOException {
        Path path = Files.createTempFile("pollux-", ".log");
        RandomAccessFile log = new RandomAccessFile(path.toFile(), "r");
        try {
            return new Pollux(new ProcessBuilder(command).redirectError(path.toFile()).start(), log);
        } catch (IOException error) {
            log.close();
            String advice = "put pollux on the PATH, or set POLLUX_BIN or the system property pollux.bin to its path";
            throw new IllegalStateException(error.getMessage() + "; " + advice, error);
        } finally {
            // Both processes have opened the file. Without a name, it leaves nothing behind if they are killed.
            Files.delete(path);
        }
    }

    private String describeLog() {
        String text = log();
        return text.isEmpty() ? "Its log is empty, which a full java.io.tmpdir can cause" : "Its log:\n" + text;
    }

    private String readAddress(Duration timeout) throws IOException {
        String line = readLine(timeout);
        if (line == null) {
            throw new IOException("has ended before it was ready");
        }
        Matcher address = ADDRESS.matcher(line);
        if (!address.find()) {
            throw new IOException("has printed \"" + line + "\" instead of its address");
        }
        return address.group(1);
    }

    private String readLine(Duration timeout) throws IOException {
        BufferedReader output = new BufferedReader(new InputStreamReader(process.getInputStream(), UTF_8));
        FutureTask<String> line = new FutureTask<>(output::readLine);
        Thread reader = new Thread(line, "pollux-address");
        reader.setDaemon(true);
        reader.start();
        try {
            // Unlike Duration.toMillis, this conversion cannot overflow.
            return line.get(TimeUnit.MILLISECONDS.convert(timeout), TimeUnit.MILLISECONDS);
        } catch (TimeoutException error) {
            throw new IOException("was not ready after " + timeout.toMillis() + " ms", error);
        } catch (ExecutionException error) {
            throw new IOException("has an output that cannot be read", error);
        } catch (InterruptedException error) {
            Thread.currentThread().interrupt();
            throw new IOException("was not ready when this thread was interrupted", error);
        }
    }
}
