// Recognises one fault of Apache Kafka 4.4 (KAFKA-21181). A broker that has just lost its partition of `__transaction_state`
// still answers EndTxn. It has missed the beginning of the transaction, so it refuses the commit, which ends the producer.

import java.lang.invoke.MethodHandle;
import java.lang.invoke.MethodHandles;
import java.lang.invoke.MethodType;
import java.util.List;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.TransactionState;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.internals.TransactionManager;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.Node;
import org.apache.kafka.common.errors.InvalidTxnStateException;

final class DeposedKafka {
    /** The ids of the brokers that run Apache Kafka. No other broker is excused. */
    private static final List<String> BROKERS = List.of(System.getProperty("kafka.brokers", "").split(","));
    /** The deposed broker may also describe the transaction, until it has resigned. */
    private static final long RESIGNATION_NANOS_MAX = TimeUnit.SECONDS.toNanos(30);
    /** The producer has no public way to name its coordinator. */
    private static final MethodHandle COORDINATOR_OF = coordinatorOfProducer();

    private final OrderedLoad load;
    private final String transactionalId;

    DeposedKafka(OrderedLoad load, String transactionalId) {
        this.load = load;
        this.transactionalId = transactionalId;
    }

    private static MethodHandle coordinatorOfProducer() {
        try {
            var lookup = MethodHandles.lookup();
            var manager = MethodHandles.privateLookupIn(KafkaProducer.class, lookup)
                .findGetter(KafkaProducer.class, "transactionManager", TransactionManager.class);
            var coordinator = MethodHandles.privateLookupIn(TransactionManager.class, lookup)
                .findGetter(TransactionManager.class, "transactionCoordinator", Node.class);
            return MethodHandles.filterReturnValue(manager, coordinator).asType(MethodType.methodType(Node.class, Object.class));
        } catch (ReflectiveOperationException failure) {
            throw new IllegalStateException("this release of Kafka's client keeps its coordinator elsewhere", failure);
        }
    }

    /** Returns whether a broker of Apache Kafka has refused a commit although the transaction is open. */
    boolean hasCaused(KafkaException failure, KafkaProducer<?, ?> producer) {
        return failure instanceof InvalidTxnStateException && BROKERS.contains(coordinatorOf(producer).idString()) && isOpen();
    }

    private static Node coordinatorOf(Object producer) {
        try {
            return (Node) COORDINATOR_OF.invokeExact(producer);
        } catch (Throwable failure) {
            throw new IllegalStateException(failure);
        }
    }

    /** A transaction that a move of the coordinator has lost is not open, and thus not excused. */
    private boolean isOpen() {
        long began = System.nanoTime();
        try (var admin = Admin.create(load.settings())) {
            while (System.nanoTime() - began < RESIGNATION_NANOS_MAX) {
                var described = admin.describeTransactions(List.of(transactionalId)).description(transactionalId).get();
                if (described.state() == TransactionState.ONGOING) {
                    return true;
                }
                LockSupport.parkNanos(OrderedLoad.STEP.toNanos());
            }
            return false;
        } catch (ExecutionException | InterruptedException failure) {
            throw new IllegalStateException(failure);
        }
    }
}
