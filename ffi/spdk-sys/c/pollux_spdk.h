/*
 * All that Pollux asks of SPDK. shim.c implements it with SPDK, and src/fake in memory.
 *
 * A function that returns int returns a negative PX_ERROR_* on failure. Any thread may use a controller. One thread at a
 * time may use a queue. After a change, run the tests with UPDATE_TABLES=1: that generates src/bindings.rs again.
 */
#ifndef POLLUX_SPDK_H
#define POLLUX_SPDK_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* The queue has no room now. The command was not queued. */
#define PX_ERROR_FULL (-1)
/* The controller cannot be reached, or the call failed in another way. px_take_message may say why. */
#define PX_ERROR_FAILED (-2)
/* The controller has no such namespace. */
#define PX_ERROR_NO_NAMESPACE (-3)
/* The controller stopped answering while it was initialised. This process must not connect to it again. */
#define PX_ERROR_TIMED_OUT (-4)

/* The controller or an opened namespace was removed or changed. This may be reported more than once. */
#define PX_EVENT_REMOVED 1
/* The controller has announced a change of its health. */
#define PX_EVENT_HEALTH 2

/* Most bytes of px_write_zeroes. */
#define PX_ZEROES_MAX (4 << 20)

struct px_controller;
struct px_queue;

struct px_identity {
	uint64_t sectors;
	uint32_t sector_bytes;
	uint32_t metadata_bytes;
	/* SPDK splits longer transfers (MDTS). */
	uint32_t transfer_bytes;
	/* It also splits them at multiples of this (NOIOB). 0 if it does not. */
	uint32_t boundary_bytes;
	/* The preferred write granularity (NPWG). 0 if the namespace names none. */
	uint32_t write_unit_bytes;
	uint32_t queue_pairs;
	uint32_t namespace_id;
	/* The next active namespace of the controller. 0 if there is none. */
	uint32_t next_namespace_id;
	/* The namespace has the NVM command set. So it is not zoned. */
	bool is_conventional;
	bool volatile_write_cache;
	bool deallocates;
	bool reservations;
	/* The UUID of the namespace, or else its NGUID. All zero if it has neither. */
	uint8_t uuid[16];
	/* ASCII, padded with spaces. The model is cut to this length. */
	uint8_t serial[20];
	uint8_t model[32];
};

/* From the log page SMART / Health Information. All zero if the controller refuses that page. */
struct px_health {
	uint64_t media_errors;
	uint16_t kelvin;
	uint8_t critical_warning;
	uint8_t available_spare;
	uint8_t percentage_used;
};

struct px_completion {
	uint32_t tag;
	/* Status Code Type << 8 | Status Code. 0 is success. */
	uint16_t status;
};

/* Starts SPDK, once, after DPDK's environment. */
int px_start(bool hugepages);
/* Copies the first error that SPDK has logged on this thread since the last call. Returns its length. */
size_t px_take_message(uint8_t *text, size_t capacity);
/* Success does not prove that the IOMMU has mapped the memory. */
int px_register_memory(size_t address, size_t bytes);
void px_unregister_memory(size_t address, size_t bytes);

/*
 * Initialises a controller, and waits for that. host_id has 16 bytes. Several threads may connect at once, but no two
 * controllers of a process may have the same transport id and host NQN.
 */
int px_connect(const char *transport, const char *host_nqn, const uint8_t *host_id, uint32_t keep_alive_ms,
	       uint32_t timeout_ms, struct px_controller **controller);
/* Describes a namespace, and watches it from now on. Namespace 0 is the first active one. One thread at a time. */
int px_open_namespace(struct px_controller *controller, uint32_t namespace_id, struct px_identity *identity);
/* Shuts the controller down, after its queues were destroyed. Waits for a dead controller for 30 s per command. */
void px_disconnect(struct px_controller *controller);
/* Polls the admin queue, and sends a keep-alive if one is due. Returns a sum of PX_EVENT_*. */
int px_poll_admin(struct px_controller *controller);
/* Asks for the health, unless an earlier answer is outstanding or was not taken. */
void px_request_health(struct px_controller *controller);
/* Returns whether the answer has come. */
bool px_take_health(struct px_controller *controller, struct px_health *health);

/*
 * Creates a queue pair for commands to an opened namespace, with tags below `tags`. A command takes one of the
 * `requests`. If SPDK splits it, each part takes another one.
 */
int px_create_queue(struct px_controller *controller, uint32_t namespace_id, uint32_t tags, uint32_t requests,
		    struct px_queue **queue);
/* Afterwards, the device uses no buffer of this queue. May wait like px_disconnect. */
void px_destroy_queue(struct px_queue *queue);
/* Sends the queued commands, and returns the number of completions. The array has room for all tags. */
int px_poll_queue(struct px_queue *queue, struct px_completion *completions);

/* These queue a command. Its tag and buffer are in use until px_poll_queue returns its one completion. */
int px_read(struct px_queue *queue, uint32_t tag, uint8_t *buffer, uint64_t sector, uint32_t sectors);
int px_write(struct px_queue *queue, uint32_t tag, const uint8_t *buffer, uint64_t sector, uint32_t sectors, bool fua);
int px_write_zeroes(struct px_queue *queue, uint32_t tag, uint64_t sector, uint32_t sectors);
int px_deallocate(struct px_queue *queue, uint32_t tag, uint64_t sector, uint32_t sectors);
int px_flush(struct px_queue *queue, uint32_t tag);
/* Reservation Register. Registers if `key` is 0, and otherwise replaces the key. */
int px_register_key(struct px_queue *queue, uint32_t tag, uint64_t key, uint64_t new_key);
/* Reservation Acquire of the type Write Exclusive. If `preempted` is not 0, the action is Preempt and Abort. */
int px_acquire(struct px_queue *queue, uint32_t tag, uint64_t key, uint64_t preempted);
/* Reservation Report with the extended data structure. The buffer need not be registered. */
int px_report(struct px_queue *queue, uint32_t tag, uint8_t *buffer, uint32_t bytes);

#endif
