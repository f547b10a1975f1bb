// The rules that a run has seen broken. Each wait fails as soon as there is one.

import java.time.Duration;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.TimeUnit;

final class Findings {
    static final Duration PATIENCE = Duration.ofSeconds(150);
    private static final int LOOK_INTERVAL_MS = 20;

    private final List<String> found = new CopyOnWriteArrayList<>();

    void add(String finding) {
        System.err.println("FOUND: " + finding);
        found.add(finding);
    }

    void add(String client, Throwable thrown) {
        thrown.printStackTrace();
        add(client + " has failed with " + thrown);
    }

    List<String> all() {
        return List.copyOf(found);
    }

    void await(String what, Callable<Boolean> condition) throws Exception {
        long deadline = System.nanoTime() + PATIENCE.toNanos();
        while (found.isEmpty() && !condition.call()) {
            if (System.nanoTime() > deadline) {
                throw new IllegalStateException("waited in vain for " + what);
            }
            TimeUnit.MILLISECONDS.sleep(LOOK_INTERVAL_MS);
        }
        if (!found.isEmpty()) {
            throw new IllegalStateException(found.get(0));
        }
    }
}
