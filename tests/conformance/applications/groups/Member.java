// A member of a group. The test can hold it inside a revocation, while its heartbeats go on.
// The rebalance then stays open.

import java.util.Collection;
import java.util.concurrent.CompletableFuture;
import org.apache.kafka.common.Metric;

abstract class Member {
    private final String name;
    private volatile CompletableFuture<Void> release = CompletableFuture.completedFuture(null);
    private volatile boolean isHeld;

    Member(String name) {
        this.name = name;
    }

    /** The client id begins with the name. */
    final String name() {
        return name;
    }

    final void holdNextRevocation() {
        release = new CompletableFuture<>();
    }

    final boolean isHeld() {
        return isHeld;
    }

    final void release() {
        release.complete(null);
    }

    /** The member's own thread calls this before it gives up a partition. */
    final void awaitRelease() {
        isHeld = !release.isDone();
        release.join();
        isHeld = false;
    }

    final double answeredHeartbeats() {
        return metrics().stream().filter(metric -> metric.metricName().name().equals("heartbeat-total"))
            .mapToDouble(metric -> (double) metric.metricValue()).sum();
    }

    abstract Collection<? extends Metric> metrics();

    /** Returns at once. */
    abstract void beginLeave();

    abstract boolean hasLeft();
}
