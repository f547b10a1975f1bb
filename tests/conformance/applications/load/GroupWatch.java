// Watches two groups of one kind. The busy one reads the whole load, and its offsets must never go back. But its next commit
// could hide a loss. So the member of the idle one leaves early, and its offsets must stay as they are.

import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.atomic.AtomicLongArray;
import java.util.stream.IntStream;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.AlterConfigsOptions;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.common.config.ConfigResource;

final class GroupWatch extends Thread {
    private static final int LOOK_INTERVAL_MS = 300;

    /** The offsets of the busy group. They advance only after a look that has found all offsets of the idle one. */
    final AtomicLongArray committed;
    private final OrderedLoad load;
    private final Admin admin;
    private final GroupReader busy;
    private final GroupReader idle;

    GroupWatch(OrderedLoad load, Admin admin, String kind) {
        this.admin = admin;
        this.load = load;
        busy = new GroupReader(load, kind, "busy-" + kind);
        idle = new GroupReader(load, kind, "idle-" + kind);
        committed = new AtomicLongArray(load.partitions.size());
    }

    /** All watches share one client, because logins are costly. */
    static Admin newAdmin(Map<String, Object> settings) {
        // Brokers come and go within seconds here, so a look must not wait long for one.
        settings.putAll(Map.of("metadata.max.age.ms", 1000, "request.timeout.ms", 10_000, "default.api.timeout.ms", 10_000));
        return Admin.create(settings);
    }

    @Override
    public void run() {
        try {
            begin(busy);
            begin(idle);
            completeOffsets(idle);
            idle.leave();
            idle.join();
            long[] kept = completeOffsets(idle);
            while (load.hasMoreThan(busy::firstMissing)) {
                look(kept);
            }
            busy.leave();
        } catch (ExecutionException | InterruptedException failure) {
            throw new IllegalStateException(failure);
        }
    }

    private void begin(GroupReader reader) throws ExecutionException, InterruptedException {
        if (reader.kind.equals("share")) {
            var earliest = new AlterConfigOp(new ConfigEntry("share.auto.offset.reset", "earliest"), AlterConfigOp.OpType.SET);
            var group = new ConfigResource(ConfigResource.Type.GROUP, reader.group);
            var patient = new AlterConfigsOptions().timeoutMs(OrderedLoad.PATIENCE_MS);
            admin.incrementalAlterConfigs(Map.of(group, List.of(earliest)), patient).all().get();
        }
        reader.start();
    }

    private void look(long[] kept) throws InterruptedException {
        long[] advanced = completeOffsets(busy);
        long[] found = completeOffsets(idle);
        // A commit that had timed out may still arrive, but none reaches beyond the records that the member has got.
        if (IntStream.range(0, kept.length).anyMatch(at -> found[at] < kept[at] || found[at] > idle.firstMissing(at))) {
            OrderedLoad.fail(idle.group + " has the offsets " + Arrays.toString(found) + " instead of " + Arrays.toString(kept));
        }
        for (int partition = 0; partition < advanced.length; partition++) {
            if (advanced[partition] < committed.get(partition)) {
                OrderedLoad.fail(busy.group + " has the offsets " + Arrays.toString(advanced) + " after " + committed);
            }
            committed.set(partition, advanced[partition]);
        }
    }

    /**
     * Waits until each partition has an offset. The admin client leaves out those with an error, which is normal while leaders
     * move. An offset that is lost for good stops `committed`, and so fails the run.
     */
    private long[] completeOffsets(GroupReader reader) throws InterruptedException {
        while (true) {
            Thread.sleep(LOOK_INTERVAL_MS / 2);
            try {
                long[] offsets = reader.storedOffsets(admin);
                if (Arrays.stream(offsets).allMatch(offset -> offset > 0)) {
                    return offsets;
                }
                System.err.println(reader.group + " lacks offsets: " + Arrays.toString(offsets));
            } catch (ExecutionException failure) {
                System.err.println(reader.group + " cannot be described: " + failure);
            }
        }
    }
}
