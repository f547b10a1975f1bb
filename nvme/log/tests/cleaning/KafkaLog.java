import java.io.*;
import java.lang.reflect.Method;
import java.lang.reflect.Proxy;
import java.nio.ByteBuffer;
import java.nio.file.Files;
import java.util.*;
import java.util.concurrent.*;
import org.apache.kafka.common.record.internal.MemoryRecords;
import org.apache.kafka.common.utils.Time;
import org.apache.kafka.common.utils.Utils;
import org.apache.kafka.server.util.Scheduler;
import org.apache.kafka.storage.internals.log.*;
import org.apache.kafka.storage.internals.utils.Throttler;
import org.apache.kafka.storage.log.metrics.BrokerTopicStats;

/**
 * One log of Apache Kafka with its cleaner, driven by kafka_log.rs. The argument is a folder for the log's files.
 *
 * <p>A request is a line of words, and an append is followed by its batch. An answer is a line of numbers, and that
 * of "read" is followed by the batches.
 */
public class KafkaLog {
    /** Stands for a scheduled task. A log cancels its tasks when it is closed. */
    private static final Future<?> NO_TASK = Executors.newScheduledThreadPool(0).schedule(() -> { }, 0, TimeUnit.DAYS);

    private final DataInputStream in = new DataInputStream(new BufferedInputStream(System.in));
    private final PrintStream out = new PrintStream(new BufferedOutputStream(new FileOutputStream(FileDescriptor.out)));
    private final BrokerTopicStats stats = new BrokerTopicStats(false);
    private final File folder;
    private final Cleaner cleaner;
    private UnifiedLog log;
    private LogConfig forAppends;
    private LogConfig forPasses;
    /** What a broker keeps in the file cleaner-offset-checkpoint. */
    private Optional<Long> checkpoint;
    private LogToClean cleanable;

    KafkaLog(File parent) throws Exception {
        folder = new File(parent, "compacted-0");
        Throttler unlimited = new Throttler(Double.MAX_VALUE, 300, "cleaner-io", "bytes", Time.SYSTEM);
        cleaner = new Cleaner(0, new SkimpyOffsetMap(1 << 20), 1 << 18, 1 << 24, 0.9, unlimited, Time.SYSTEM, p -> { });
    }

    public static void main(String[] arguments) {
        System.setOut(System.err);
        try {
            new KafkaLog(new File(arguments[0])).serve();
        } catch (Throwable error) {
            error.printStackTrace();
        }
        // Kafka's threads would keep the process alive.
        System.exit(0);
    }

    @SuppressWarnings("deprecation")
    private void serve() throws Exception {
        for (String line; (line = in.readLine()) != null; out.flush()) {
            String[] words = line.split(" ");
            long[] numbers = Arrays.stream(words).skip(1).mapToLong(Long::parseLong).toArray();
            switch (words[0]) {
                case "create" -> create(numbers[0], numbers[1], numbers[2], numbers[3]);
                case "roll" -> log.roll(Optional.of(numbers[0]));
                case "append" -> append(in.readNBytes((int) numbers[0]));
                case "high-watermark" -> log.updateHighWatermark(numbers[0]);
                case "log-start" -> moveLogStart(numbers[0]);
                case "expire-producers" -> log.removeExpiredProducers(numbers[0]);
                case "cleanable" -> findCleanable(numbers[0]);
                case "clean" -> clean(numbers[0]);
                case "segments" -> answer(log.logSegments().stream().map(LogSegment::baseOffset).toArray());
                case "aborted" -> listAborted();
                case "read" -> read();
                default -> throw new IllegalArgumentException(line);
            }
        }
    }

    private void answer(Object... numbers) {
        out.print(String.join(" ", Arrays.stream(numbers).map(String::valueOf).toList()) + "\n");
    }

    private void create(long segmentBytes, long minLag, long maxLag, long deleteRetention) throws Exception {
        if (log != null) {
            log.close();
            Utils.delete(folder);
        }
        Map<String, Object> settings = new HashMap<>(Map.of(
            "cleanup.policy", "compact", "segment.ms", Long.MAX_VALUE, "segment.index.bytes", 1 << 16,
            "min.compaction.lag.ms", minLag, "delete.retention.ms", deleteRetention));
        // Only the request "roll" ends a segment. The real limits apply to the choice of a range and to a pass.
        forAppends = new LogConfig(settings);
        settings.putAll(Map.of("internal.segment.bytes", (int) segmentBytes, "max.compaction.lag.ms", maxLag));
        forPasses = new LogConfig(settings);
        // A producer expires 1 ms after its last timestamp, but only on request.
        ProducerStateManagerConfig producers = new ProducerStateManagerConfig(1, false);
        log = UnifiedLog.create(folder, forAppends, 0, 0, deletingScheduler(), stats, Time.SYSTEM, 60_000, producers,
            Integer.MAX_VALUE, new LogDirFailureChannel(1), true, Optional.empty());
        checkpoint = Optional.empty();
    }

    /** Deletes the files of old segments at once, and drops all other tasks. */
    private static Scheduler deletingScheduler() {
        Class<?>[] types = {Scheduler.class};
        return (Scheduler) Proxy.newProxyInstance(Scheduler.class.getClassLoader(), types, (self, method, values) -> {
            if (values != null && "delete-file".equals(values[0])) {
                ((Runnable) values[1]).run();
            }
            return method.getName().startsWith("schedule") ? NO_TASK : null;
        });
    }

    private void append(byte[] batch) {
        log.appendAsFollower(MemoryRecords.readableRecords(ByteBuffer.wrap(batch)), Integer.MAX_VALUE);
    }

    private void moveLogStart(long offset) throws IOException {
        log.maybeIncrementLogStartOffset(offset, LogStartOffsetIncrementReason.ClientRecordDeletion);
        log.deleteOldSegments();
    }

    /** Calls a method that Kafka does not export. */
    private static Object call(Class<?> type, Object target, String name, Object... values) throws Exception {
        Method method = Arrays.stream(type.getDeclaredMethods()).filter(m -> m.getName().equals(name)).findAny().get();
        method.setAccessible(true);
        return method.invoke(target, values);
    }

    private void findCleanable(long now) throws Exception {
        log.updateConfig(forPasses);
        Object offsets = call(LogCleanerManager.class, null, "cleanableOffsets", log, checkpoint, now);
        long dirty = (long) call(offsets.getClass(), offsets, "firstDirtyOffset");
        long uncleanable = (long) call(offsets.getClass(), offsets, "firstUncleanableDirtyOffset");
        boolean overdue = (long) call(LogCleanerManager.class, null, "maxCompactionDelay", log, dirty, now) > 0;
        cleanable = new LogToClean(log, dirty, uncleanable, overdue);
        log.updateConfig(forAppends);
        answer(dirty, cleanable.firstUncleanableOffset(), cleanable.cleanBytes(), cleanable.cleanableBytes(),
            overdue ? 1 : 0);
    }

    private void clean(long now) throws Exception {
        log.updateConfig(forPasses);
        checkpoint = Optional.of(cleaner.doClean(cleanable, now).getKey());
        log.updateConfig(forAppends);
        answer(checkpoint.get());
    }

    private void listAborted() {
        answer(log.collectAbortedTransactions(log.logStartOffset(), log.logEndOffset()).stream()
            .flatMap(aborted -> List.of(aborted.producerId(), aborted.firstOffset(), aborted.lastOffset()).stream())
            .toArray());
    }

    private void read() throws IOException {
        ByteArrayOutputStream bytes = new ByteArrayOutputStream();
        for (LogSegment segment : log.logSegments()) {
            bytes.write(Files.readAllBytes(segment.log().file().toPath()));
        }
        answer(bytes.size());
        bytes.writeTo(out);
    }
}
