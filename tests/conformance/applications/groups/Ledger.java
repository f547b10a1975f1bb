// What the members of one group have done with each partition. They share one JVM, so the order of their calls is the
// order in time.

import java.util.Arrays;
import java.util.HashMap;
import java.util.Map;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;

final class Ledger {
    private record PartitionInEpoch(int partition, int epoch) { }

    private final String group;
    private final Findings findings;
    private final String[] owners = new String[Load.PARTITIONS];
    private final Map<PartitionInEpoch, String> ownersByEpoch = new HashMap<>();
    private final long[] next = new long[Load.PARTITIONS];
    private final long[] committed = new long[Load.PARTITIONS];
    private int revocations;

    Ledger(String group, Findings findings) {
        this.group = group;
        this.findings = findings;
    }

    private void require(boolean holds, String finding, Object... values) {
        if (!holds) {
            findings.add(group + ": " + finding.formatted(values));
        }
    }

    synchronized void assigned(String member, int partition) {
        String owner = owners[partition];
        require(owner == null, "two owners: %s got partition %d while %s had it", member, partition, owner);
        owners[partition] = member;
    }

    synchronized void ownedInEpoch(String member, int partition, int epoch) {
        String first = ownersByEpoch.computeIfAbsent(new PartitionInEpoch(partition, epoch), key -> member);
        require(first.equals(member), "%s and %s had partition %d in epoch %d", first, member, partition, epoch);
    }

    synchronized void revoked(String member, int partition) {
        String owner = owners[partition];
        require(member.equals(owner), "%s gave up partition %d of %s", member, partition, owner);
        owners[partition] = null;
        revocations++;
    }

    /** Each owner commits before it gives up a partition. So a record that comes twice shows a lost offset. */
    synchronized void read(String member, int partition, long offset) {
        require(member.equals(owners[partition]), "%s read partition %d of %s", member, partition, owners[partition]);
        long due = next[partition];
        require(offset == due, "%s read offset %d of partition %d instead of %d", member, offset, partition, due);
        next[partition] = offset + 1;
    }

    /** The coordinator has acknowledged this offset, or has returned it. */
    synchronized void committed(int partition, long offset) {
        committed[partition] = Math.max(committed[partition], offset);
    }

    /** Checks a result of OffsetFetch. `before` holds the committed offsets from before the request. */
    synchronized void fetched(int partition, OffsetAndMetadata result, long[] before) {
        long offset = result == null ? 0 : result.offset();
        long least = before[partition];
        require(offset >= least, "partition %d has the offset %d after a commit of %d", partition, offset, least);
        require(offset <= next[partition], "partition %d has the offset %d, which nobody has read", partition, offset);
        committed(partition, offset);
    }

    synchronized long[] committedOffsets() {
        return committed.clone();
    }

    synchronized long[] nextOffsets() {
        return next.clone();
    }

    synchronized long share(String member) {
        return Arrays.stream(owners).filter(member::equals).count();
    }

    synchronized int revocations() {
        return revocations;
    }

    @Override
    public synchronized String toString() {
        return "owners %s, next offsets %s, committed %s"
            .formatted(Arrays.toString(owners), Arrays.toString(next), Arrays.toString(committed));
    }
}
