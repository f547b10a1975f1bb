// The members of one group, and the steps that the test takes with them. Each step waits for its effect.

import java.util.ArrayDeque;
import java.util.Arrays;
import java.util.Deque;
import java.util.HashMap;
import java.util.Map;
import java.util.stream.IntStream;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.consumer.CooperativeStickyAssignor;
import org.apache.kafka.clients.consumer.RangeAssignor;
import org.apache.kafka.common.GroupState;
import org.apache.kafka.common.TopicPartition;

final class Group {
    /** The first two are members of the classic protocol. */
    enum Protocol { EAGER, COOPERATIVE, CONSUMER, STREAMS }

    /** After a move, one answer may be on its way, and the old coordinator may refuse another. */
    private static final int HEARTBEATS_AFTER_MOVE = 3;

    private final String id;
    private final Map<String, Object> common;
    private final Admin admin;
    private final Findings findings;
    private final Ledger ledger;
    /** The oldest comes first. */
    private final Deque<Member> members = new ArrayDeque<>();
    private final Map<Member, String> memberIds = new HashMap<>();
    private int joins;
    private Description latest;

    Group(String id, Map<String, Object> common, Admin admin, Findings findings) {
        this.id = id;
        this.common = common;
        this.admin = admin;
        this.findings = findings;
        ledger = new Ledger(id, findings);
    }

    private void start(Protocol protocol) {
        String name = "%s-%05d".formatted(id, ++joins);
        Map<String, Object> settings = new HashMap<>(common);
        settings.putAll(Map.of("client.id", name, "auto.offset.reset", "earliest", "fetch.max.wait.ms", 200));
        settings.put("max.poll.records", 100_000);
        if (protocol == Protocol.STREAMS) {
            // Streams processes few records between two commits if a commit takes longer than this interval.
            settings.putAll(Map.of("application.id", id, "group.protocol", "streams", "commit.interval.ms", 1000));
            members.add(new StreamsMember(name, settings, ledger, findings));
            return;
        }
        settings.putAll(Map.of("group.id", id, "enable.auto.commit", false, "group.protocol", "consumer"));
        if (protocol != Protocol.CONSUMER) {
            Class<?> assignor = protocol == Protocol.EAGER ? RangeAssignor.class : CooperativeStickyAssignor.class;
            settings.putAll(Map.of("group.protocol", "classic", "heartbeat.interval.ms", 100));
            settings.put("partition.assignment.strategy", assignor.getName());
        }
        members.add(new ConsumerMember(name, settings, ledger));
    }

    Description join(Protocol protocol) throws Exception {
        start(protocol);
        return settle();
    }

    /** The oldest member leaves. */
    Description leave() throws Exception {
        Member oldest = members.remove();
        memberIds.remove(oldest);
        oldest.beginLeave();
        findings.await("the end of " + oldest.name(), oldest::hasLeft);
        return settle();
    }

    /** A member joins, and all others stop in their revocations. Returns the member id of the oldest. */
    String openRebalance(Protocol protocol) throws Exception {
        members.forEach(Member::holdNextRevocation);
        start(protocol);
        findings.await("the revocations", () -> members.stream().filter(Member::isHeld).count() == members.size() - 1);
        findings.await("an open rebalance", () -> describe().state() == GroupState.RECONCILING);
        checkMembersAndOffsets();
        return memberIds.get(members.element());
    }

    /** All members but the oldest go on. Returns their number at once. */
    int releaseOthers() {
        members.stream().skip(1).forEach(Member::release);
        return members.size() - 1;
    }

    /** Waits until each member has reached the present coordinator. */
    Description awaitHeartbeats() throws Exception {
        describe();
        checkMembersAndOffsets();
        Map<Member, Double> due = new HashMap<>();
        members.forEach(member -> due.put(member, member.answeredHeartbeats() + HEARTBEATS_AFTER_MOVE));
        findings.await("heartbeats", () -> members.stream().allMatch(one -> one.answeredHeartbeats() >= due.get(one)));
        return describe();
    }

    /** Releases all members. Waits until they have equal shares, and have read more of each partition. */
    Description settle() throws Exception {
        members.forEach(Member::release);
        int share = Load.PARTITIONS / members.size();
        findings.await("a stable group", () -> members.stream().allMatch(member -> ledger.share(member.name()) == share)
            && describe().state() == GroupState.STABLE && latest.members().size() == members.size());
        long[] before = ledger.nextOffsets();
        checkMembersAndOffsets();
        findings.await("records of each partition",
            () -> IntStream.range(0, Load.PARTITIONS).allMatch(at -> ledger.nextOffsets()[at] > before[at]));
        return latest;
    }

    /** Waits until the group has committed this offset in each partition. Returns some counts. */
    Map<String, Object> finish(long end) throws Exception {
        findings.await("the offset " + end, () -> {
            checkOffsets();
            return Arrays.stream(ledger.committedOffsets()).allMatch(offset -> offset == end);
        });
        return Map.of("records", end * Load.PARTITIONS, "joins", joins, "revocations", ledger.revocations());
    }

    private Description describe() throws Exception {
        boolean isStreams = members.element() instanceof StreamsMember;
        latest = isStreams ? Description.ofStreams(admin, id) : Description.ofConsumers(admin, id);
        return latest;
    }

    private void checkMembersAndOffsets() throws Exception {
        for (Member member : members) {
            String first = memberIds.computeIfAbsent(member, latest::memberId);
            if (!first.equals(latest.memberId(member))) {
                throw new IllegalStateException(member.name() + " has lost its member id " + first);
            }
        }
        checkOffsets();
    }

    private void checkOffsets() throws Exception {
        long[] before = ledger.committedOffsets();
        var offsets = admin.listConsumerGroupOffsets(id).partitionsToOffsetAndMetadata().get();
        for (int partition = 0; partition < Load.PARTITIONS; partition++) {
            ledger.fetched(partition, offsets.get(new TopicPartition(Load.TOPIC, partition)), before);
        }
    }

    @Override
    public String toString() {
        return id + ": " + ledger + ", " + latest;
    }
}
