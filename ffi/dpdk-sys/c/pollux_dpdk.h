/*
 * All that Pollux asks of DPDK's Ethernet drivers. This header names no type of DPDK, so the bindings are the same for
 * each version. A function that returns `int` gives 0 or a negative errno. Devices and queues are never freed.
 */
#pragma once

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
/* Bytes of the longest frame that a card may join: an IP packet, and the headers before it. */
#define PD_JOINED_MAX 65664
/* What `pd_event` returns. */
#define PD_EVENT_NONE 0
#define PD_EVENT_RESET 1
#define PD_EVENT_REMOVAL 2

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
	/* Large receive offload. */
	bool joining;
};

struct pd_setup {
	/* The address on which the device receives. `pd_start` returns -EADDRNOTAVAIL if a card refuses it. */
	uint8_t mac[6];
	uint16_t queues;
	/* 0 leaves the driver's default. */
	uint16_t mtu;
	/* The number of buffers in the pool of each queue pair, and the bytes that each one holds. */
	uint16_t buffers;
	uint16_t buffer_bytes;
	/* Descriptors of each ring, if the card has that many. */
	uint16_t receive_ring;
	uint16_t transmit_ring;
	/* `pd_clean` may reach the driver. */
	bool may_clean;
	/* The driver needs `rte_eth_dev_set_mtu`. */
	bool needs_mtu_call;
	/* Only what the device can do. */
	bool checksum;
	bool segmentation;
	bool joining;
};

struct pd_received {
	const uint8_t *bytes;
	uint32_t len;
	/* The card vouches for the TCP checksum. */
	bool is_checked;
};

/* A part of a frame to send. */
struct pd_part {
	const uint8_t *bytes;
	/* Where the card finds the bytes of an external part. */
	uint64_t dma_address;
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

/* These two need no EAL: where DPDK's shared libraries look for drivers, and whether it unpacks firmware files. */
const char *pd_driver_folder(void);
bool pd_unpacks_firmware(void);

/*
 * Finds the device `name`, or creates it from `arguments`. `interface` is the kernel's interface under a virtual
 * device, and NULL for a card.
 */
int pd_open(const char *name, const char *arguments, const char *interface, struct pd_device **device,
	    struct pd_abilities *abilities);
const char *pd_driver_name(const struct pd_device *device);
/* Returns the MTU of the kernel's interface, or a negative errno. */
int pd_interface_mtu(const char *interface);
/* Fills `queues` with `setup->queues` pointers. After a failure, `step` says what has failed. */
int pd_start(struct pd_device *device, const struct pd_setup *setup, struct pd_queue **queues, const char **step);
/* What has happened to the device. Any thread may ask, and the call does not reach the driver. */
uint8_t pd_event(const struct pd_device *device);

/* The following functions may wait for the card's firmware. Only one thread at a time may call them for a device. */

/* `groups` has `count` MAC addresses. */
int pd_join_groups(const struct pd_device *device, const uint8_t *groups, uint32_t count);
int pd_receive_all_multicast(const struct pd_device *device);
/* These four return the length of the card's key or table, and use that much of the array. */
int pd_read_rss_key(const struct pd_device *device, uint8_t key[PD_KEY_MAX]);
int pd_write_rss_key(const struct pd_device *device, const uint8_t key[PD_KEY_MAX]);
int pd_read_rss_table(const struct pd_device *device, uint16_t table[PD_TABLE_MAX]);
int pd_write_rss_table(const struct pd_device *device, const uint16_t table[PD_TABLE_MAX]);
bool pd_is_link_up(const struct pd_device *device);
bool pd_is_removed(const struct pd_device *device);
/* Frames that the device has dropped for want of room. */
int pd_missed(const struct pd_device *device, uint64_t *frames);
/* Whether one of the driver's own counters is above 0, of those whose names contain one of the `count` words. */
bool pd_has_counted(const struct pd_device *device, const char *const *words, uint32_t count);

/* A driver's timers belong to the thread that has called `pd_start`. That thread must be registered, and runs them. */
int pd_start_timers(void);
void pd_run_timers(void);

bool pd_has_hugepages(void);
int pd_physical_address(size_t address, uint64_t *physical);
/* Tells DPDK of memory on hugepages of 2 MiB. `pd_map` then lets a card read it at its virtual addresses. */
int pd_register_memory(size_t address, size_t bytes);
void pd_unregister_memory(size_t address, size_t bytes);
int pd_map(const struct pd_device *device, size_t address, size_t bytes);
void pd_unmap(const struct pd_device *device, size_t address, size_t bytes);

/* Gives the calling thread its caches in the pools, unless it has them. */
int pd_register_thread(void);

/* Only the thread that has called this may call the following functions for the queue. */
void pd_attach(struct pd_queue *queue);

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
/* Staged frames that the driver has taken, and those that it has refused for good. */
uint64_t pd_taken(const struct pd_queue *queue);
uint64_t pd_refused(const struct pd_queue *queue);
