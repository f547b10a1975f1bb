// Runs transactions with librdkafka. ../load_client.rs describes the input and the output.

#include <inttypes.h>
#include <librdkafka/rdkafka.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

enum { PATIENCE_MS = 60000, NANOS_PER_MS = 1000000 };

struct load {
    char bootstrap[256], topic[256];
    int partitions, producers, records, value_bytes, lead_ms, window_ms;
    char *value;
    pthread_barrier_t barrier;
    int64_t window_start;
};

struct producer {
    struct load *load;
    int number;
    pthread_t thread;
    int64_t transactions;
    // The times of the commits, as text.
    char *times;
    size_t times_bytes;
};

static void require(int holds, const char *failure) {
    if (!holds) {
        fprintf(stderr, "%s\n", failure);
        exit(1);
    }
}

static void check(rd_kafka_error_t *error) { require(!error, error ? rd_kafka_error_string(error) : ""); }

static int64_t now(void) {
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return time.tv_sec * 1000 * NANOS_PER_MS + time.tv_nsec;
}

// Without this callback, nothing wakes a commit that waits for its records, and it looks for them every 10 ms.
static void on_delivery(rd_kafka_t *client, const rd_kafka_message_t *message, void *opaque) {
    (void)client, (void)opaque;
    require(!message->err, rd_kafka_err2str(message->err));
}

static rd_kafka_t *new_client(const struct producer *producer) {
    char id[32], error[512];
    snprintf(id, sizeof id, "librdkafka-%d", producer->number);
    const char *settings[][2] = {
        {"bootstrap.servers", producer->load->bootstrap},
        {"transactional.id", id},
        {"linger.ms", "0"},
        // The Java client does the same.
        {"socket.nagle.disable", "true"},
    };
    rd_kafka_conf_t *conf = rd_kafka_conf_new();
    for (size_t at = 0; at < sizeof settings / sizeof *settings; at++) {
        require(rd_kafka_conf_set(conf, settings[at][0], settings[at][1], error, sizeof error) == RD_KAFKA_CONF_OK, error);
    }
    rd_kafka_conf_set_dr_msg_cb(conf, on_delivery);
    rd_kafka_t *client = rd_kafka_new(RD_KAFKA_PRODUCER, conf, error, sizeof error);
    require(client != NULL, error);
    return client;
}

// Returns the time at which the commit was called.
static int64_t transact(struct producer *producer, rd_kafka_t *client, rd_kafka_topic_t *topic) {
    const struct load *load = producer->load;
    check(rd_kafka_begin_transaction(client));
    for (int record = 0; record < load->records; record++) {
        int partition = (producer->number + record) % load->partitions;
        int failed = rd_kafka_produce(topic, partition, 0, load->value, load->value_bytes, NULL, 0, NULL);
        require(!failed, rd_kafka_err2str(rd_kafka_last_error()));
    }
    int64_t called = now();
    check(rd_kafka_commit_transaction(client, PATIENCE_MS));
    producer->transactions++;
    return called;
}

static void *produce(void *argument) {
    struct producer *producer = argument;
    struct load *load = producer->load;
    rd_kafka_t *client = new_client(producer);
    rd_kafka_topic_t *topic = rd_kafka_topic_new(client, load->topic, NULL);
    FILE *times = open_memstream(&producer->times, &producer->times_bytes);
    require(topic && times, "out of memory");
    check(rd_kafka_init_transactions(client, PATIENCE_MS));
    transact(producer, client, topic);
    if (pthread_barrier_wait(&load->barrier) == PTHREAD_BARRIER_SERIAL_THREAD) {
        load->window_start = now() + (int64_t)load->lead_ms * NANOS_PER_MS;
    }
    pthread_barrier_wait(&load->barrier);
    for (;;) {
        int64_t called = transact(producer, client, topic), returned = now();
        if (returned >= load->window_start + (int64_t)load->window_ms * NANOS_PER_MS) {
            break;
        }
        if (returned >= load->window_start) {
            fprintf(times, " %" PRId64, returned - called);
        }
    }
    fclose(times);
    rd_kafka_topic_destroy(topic);
    rd_kafka_destroy(client);
    return NULL;
}

static void run(struct load *load) {
    struct producer *producers = calloc(load->producers, sizeof *producers);
    load->value = calloc(load->value_bytes + 1, 1);
    require(producers && load->value, "out of memory");
    pthread_barrier_init(&load->barrier, NULL, load->producers);
    for (int number = 0; number < load->producers; number++) {
        producers[number] = (struct producer){.load = load, .number = number};
        require(!pthread_create(&producers[number].thread, NULL, produce, &producers[number]), "a thread does not start");
    }
    int64_t transactions = 0;
    for (int number = 0; number < load->producers; number++) {
        pthread_join(producers[number].thread, NULL);
        transactions += producers[number].transactions;
    }
    printf("%" PRId64, transactions);
    for (int number = 0; number < load->producers; number++) {
        fputs(producers[number].times, stdout);
        free(producers[number].times);
    }
    puts("");
    fflush(stdout);
    pthread_barrier_destroy(&load->barrier);
    free(load->value);
    free(producers);
}

int main(void) {
    struct load load;
    while (scanf("%255s %255s %d %d %d %d %d %d", load.bootstrap, load.topic, &load.partitions, &load.producers,
                 &load.records, &load.value_bytes, &load.lead_ms, &load.window_ms) == 8) {
        run(&load);
    }
    return 0;
}
