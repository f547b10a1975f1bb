/*
 * All that Pollux asks of DPDK's Ethernet drivers. This header names no type of DPDK, so the bindings are the same for
 * each version. A function that returns `int` gives 0 or a negative errno. Devices and queues are never freed.
 */
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* Frames that go to or come from the driver in one call. */
#define PD_BURST 64
/* External buffers that a queue can have at once. Their tokens are the numbers below this one. */
#define PD_EXTERNAL_MAX 1024
/* The token of a part that is copied. */
#define PD_COPY 65535
/* Bytes of the longest RSS key, and entries of the longest RSS table. */
#define PD_KEY_MAX 255
#define PD_TABLE_MAX 4096

struct pd_device;
struct pd_queue;

/* What a device can do. */
struct pd_abilities {
	uint8_t mac[6];
	uint16_t queues_max;
	/* Buffers of one frame, and of one TCP segment that the card cuts. 1 if the driver takes no chains. */
	uint16_t frame_buffers_max;
	uint16_t segment_buffers_max;
	bool checksum;
	bool segmentation;
};

struct pd_setup {
	uint16_t queues;
	/* 0 leaves the driver's default. */
	uint16_t mtu;
	/* The number of buffers in the pool of each queue pair, and the bytes that each one holds. */
	uint16_t buffers;
	uint16_t buffer_bytes;
	/* Only what the device can do. */
	bool checksum;
	bool segmentation;
};

struct pd_rss {
	uint8_t key[PD_KEY_MAX];
	uint8_t key_len;
	uint16_t table[PD_TABLE_MAX];
	uint16_t table_len;
};

struct pd_received {
	const uint8_t *bytes;
	uint16_t len;
	/* The card vouches for the TCP checksum. */
	bool is_checked;
};

/* A part of a frame to send. */
struct pd_part {
	const uint8_t *bytes;
	uint16_t len;
	/* Unless this is PD_COPY, the card reads the bytes in place, and `pd_take_finished` returns the token later. */
	uint16_t token;
};

/* What the card does for a TCP segment. The first part of the frame holds all headers. */
struct pd_offload {
	uint8_t ip_at;
	uint8_t tcp_at;
	bool is_ipv6;
	/* 0 if the card only completes the checksum. */
	uint16_t segment_size;
};

/*
 * Finds the device `name`, or creates it from `arguments`. `interface` is the kernel's interface under a virtual
 * device, and NULL for a card.
 */
int pd_open(const char *name, const char *arguments, const char *interface, struct pd_device **device,
	    struct pd_abilities *abilities);
/* Returns the MTU of the kernel's interface, or a negative errno. */
int pd_interface_mtu(const char *interface);
/* Fills `queues` with `setup->queues` pointers. After a failure, `step` says what has failed. */
int pd_start(struct pd_device *device, const struct pd_setup *setup, struct pd_queue **queues, const char **step);
/* Fails if the card does not use RSS, or does not tell its key and table. */
int pd_read_rss(const struct pd_device *device, struct pd_rss *rss);
bool pd_is_link_up(const struct pd_device *device);
/* Frames that the device has dropped for want of room. */
uint64_t pd_missed(const struct pd_device *device);

/* Tells DPDK of memory on hugepages of 2 MiB. `pd_map` then lets a card read it at its virtual addresses. */
int pd_register_memory(size_t address, size_t bytes);
void pd_unregister_memory(size_t address, size_t bytes);
int pd_map(const struct pd_device *device, size_t address, size_t bytes);
void pd_unmap(const struct pd_device *device, size_t address, size_t bytes);

/* Gives the calling thread its caches in the pools, unless it has them. */
int pd_register_thread(void);

/* Only one thread may call the following functions for a queue. */

/* Returns the number of frames, at most `count` and PD_BURST. Their bytes are valid until `pd_release`. */
uint16_t pd_receive(struct pd_queue *queue, struct pd_received *frames, uint16_t count);
void pd_release(struct pd_queue *queue);
/*
 * Adds a frame to the next burst. It takes `buffers` buffers: one for each external part, and as few as possible for
 * each run of copied parts. `offload` may be NULL. Returns false, and takes nothing, if there is no room.
 */
bool pd_stage(struct pd_queue *queue, const struct pd_part *parts, uint16_t count, uint16_t buffers,
	      const struct pd_offload *offload);
/* Gives the staged frames to the driver. Returns the number of those for which it has no room yet. */
uint16_t pd_transmit(struct pd_queue *queue);
/* Asks the driver to free the frames that the card has sent. Not each driver can do so. */
void pd_clean(struct pd_queue *queue);
/* Returns the number of external parts that the driver has freed since the last call, and points to their tokens. */
uint16_t pd_take_finished(struct pd_queue *queue, const uint16_t **tokens);
/* Staged frames that the driver has refused for good. */
uint64_t pd_refused(const struct pd_queue *queue);
