// What the coordinator says about a group of any type.

import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.common.GroupState;
import org.apache.kafka.common.GroupType;

/** `members` has the client id of each member id. */
record Description(GroupType type, GroupState state, int coordinator, Map<String, String> members) {
    static Description ofConsumers(Admin admin, String id) throws Exception {
        var group = admin.describeConsumerGroups(List.of(id)).all().get().get(id);
        Map<String, String> members = new TreeMap<>();
        group.members().forEach(member -> members.put(member.consumerId(), member.clientId()));
        return new Description(group.type(), group.groupState(), group.coordinator().id(), members);
    }

    static Description ofStreams(Admin admin, String id) throws Exception {
        var group = admin.describeStreamsGroups(List.of(id)).all().get().get(id);
        Map<String, String> members = new TreeMap<>();
        group.members().forEach(member -> members.put(member.memberId(), member.clientId()));
        return new Description(GroupType.STREAMS, group.groupState(), group.coordinator().id(), members);
    }

    String memberId(Member member) {
        return members.keySet().stream().filter(id -> members.get(id).startsWith(member.name())).findAny()
            .orElseThrow(() -> new IllegalStateException(member.name() + " is missing in " + this));
    }
}
