/* What the parts of the fake network card share. README.md says how tests use it. */
#pragma once

#include <net/if.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>

#include <rte_ethdev.h>
#include <rte_timer.h>

enum {
	CARDS_MAX = 4,
	QUEUES_MAX = 16,
	RING_MAX = 4096,
	GROUPS_MAX = 16,
	KEY_MAX = 52,
	TABLE_MAX = 512,
	/* Bytes of the longest IP packet, with room for the headers before it. */
	FRAME_MAX = UINT16_MAX + 128,
};

/* When a driver frees the buffers that its card has sent. */
enum freeing {
	/* At the start of a burst, if at least `batch` descriptors are in use. */
	FREES_ABOVE_BATCH,
	/* At the start of a burst, up to the last report. It asks for one after `batch` descriptors. */
	FREES_REPORTED,
	/* At the start of a burst, if fewer descriptors than `tx_free_thresh` are free. */
	FREES_BELOW_THRESHOLD,
	/* When it writes the same descriptor again. */
	FREES_ON_WRAP,
};

/* What an application can see of a reset. */
enum reset_sign {
	RESET_EVENT,
	/* ERR_RECOVERING. The interrupt thread then frees the buffers of the send rings. */
	RESET_RECOVERING,
	/* The same as of a removal. */
	RESET_FATAL,
	/* The keep-alive messages end, and a timer of the driver notices that. */
	RESET_WATCHDOG,
	/* No event. Questions to the firmware fail. */
	RESET_SILENT,
};

enum multicast {
	/* The driver has no call for multicast, and the card filters nothing. */
	MULTICAST_UNFILTERED,
	MULTICAST_LIST,
	/* The driver takes groups only as further MAC addresses. */
	MULTICAST_ADDRESSES,
	/* As MULTICAST_LIST, but all-multicast succeeds without an effect. */
	MULTICAST_UNTRUSTED,
};

/* The limits and habits of one driver. A number of 0 means no limit. */
struct profile {
	const char *name;
	/* What the driver announces. */
	struct rte_eth_dev_info info;
	uint32_t device_flags;

	/* Returns 0, or the errno with which `tx_prepare` refuses the frame. NULL if the driver has no such step. */
	int (*prepare)(struct rte_mbuf *frame);
	/* A frame with one of these flags takes a descriptor without a buffer. */
	uint64_t context_flags;
	/* `tx_burst` stops before a frame with more descriptors. */
	int frame_descriptors_max;
	int descriptor_bytes_max;
	enum freeing freeing;
	int batch;
	bool has_done_cleanup;
	bool cleanup_skips_oldest;
	bool checks_thresholds;
	/* The card starts from the TCP checksum field, and does not read the pseudo-header. */
	bool adds_to_checksum;
	/* The driver does not copy the payload of a TSO chain if it lies in one buffer. */
	bool loses_lone_payload;

	/* The card reads by virtual address, and only memory that was mapped for this very card. */
	bool keeps_kernel_driver;
	bool needs_set_mtu;
	bool has_fixed_mac;
	int receive_bytes_max;
	/* With chains, a second receive ring takes this many buffers for each descriptor of the first. */
	int aggregation_factor;
	/* With chains, each received frame takes as many descriptors as the longest one. */
	bool has_fixed_chains;

	bool hides_first_key;
	/* A new RSS key takes effect when the table or the groups change. */
	bool defers_key;
	enum multicast multicast;
	enum reset_sign reset_sign;
	bool is_link_always_up;
	bool link_asks_firmware;
	bool statistics_ask_firmware;
};

/* What the first mbuf of a frame asks of the card. */
struct request {
	uint64_t flags;
	int ip_at;
	int tcp_at;
	int payload_at;
	int segment_size;
};

struct descriptor {
	uint64_t address;
	int len;
	bool ends_frame;
	bool asks_for_report;
	struct request request;
	/* What the driver has to free, and the position at which it was written. */
	struct rte_mbuf *buffer;
	int64_t buffer_position;
};

/* Positions count the descriptors since the start. */
struct send_ring {
	struct card *card;
	int len;
	int free_threshold;
	int report_threshold;
	int64_t written;
	int64_t sent;
	/* The driver believes that the card is done with the descriptors before this position. */
	int64_t reclaimed;
	int64_t last_report;
	struct descriptor descriptors[RING_MAX];
};

/* A frame from the wire. The positions of the headers are 0 unless it has a TCP segment. */
struct arrival {
	int len;
	int ip_at;
	int tcp_at;
	int payload_at;
	bool is_ipv6;
	bool is_joined;
	uint8_t *bytes;
};

struct receive_ring {
	struct card *card;
	struct send_ring *partner;
	struct rte_mempool *pool;
	int len;
	int frames_max;
	int idle_polls;
	int64_t arrived;
	int64_t taken;
	struct arrival arrivals[RING_MAX];
};

struct rss_key {
	uint8_t bytes[KEY_MAX];
};

struct listener {
	rte_eth_dev_cb_fn call;
	void *context;
};

struct card {
	const struct profile *profile;
	uint16_t port;
	char *address;
	/* File descriptors: the card's folder, its TAP device, and a socket for questions about that device. */
	int folder;
	int wire;
	int socket;
	struct ifreq interface;
	struct rte_ether_addr mac;

	struct rte_eth_conf config;
	/* 0 until the card is configured. */
	int queues;
	int mtu;
	bool is_started;
	struct listener listeners[RTE_ETH_EVENT_MAX];
	struct rte_timer watchdog;

	/* Guards the rings and the filters. */
	pthread_mutex_t lock;
	struct send_ring *send_rings[QUEUES_MAX];
	struct receive_ring *receive_rings[QUEUES_MAX];
	struct rss_key key;
	struct rss_key told_key;
	bool has_told_key;
	uint16_t table[TABLE_MAX];
	int table_len;
	struct rte_ether_addr groups[GROUPS_MAX];
	int group_count;
	bool takes_all_multicast;

	_Atomic uint64_t missed;
	_Atomic uint64_t bad_request_ids;
	atomic_bool is_stalled;
	/* After a reset or a removal. */
	atomic_bool is_dead;
	atomic_bool is_firmware_held;
};

/* profiles.c */
const struct profile *find_profile(const char *name);

/* eal.c */
struct card *card_of(uint16_t port);
/* Ends the process, because a real card would stop or send wrong bytes here. */
_Noreturn void violation(const char *what);
/* Reads a short file of the card's folder into a string. Returns false if the file is missing. */
bool read_word(const struct card *card, const char *file, char *word, size_t room);

/* dma.c */
extern bool uses_physical_addresses;
extern bool has_drive;
/* Returns the bytes that the card finds at an address of a descriptor. */
const void *dma_read(const struct card *card, uint64_t address, size_t len);

/* events.c */
extern _Thread_local bool is_data_core;
void *serve_orders(void *context);
void start_watchdog(struct card *card);
bool is_wire_up(const struct card *card);

/* send.c */
uint16_t prepare_burst(void *queue, struct rte_mbuf **frames, uint16_t count);
uint16_t send_burst(void *queue, struct rte_mbuf **frames, uint16_t count);
void discard_send_ring(struct send_ring *ring);

/* wire.c */
void send_written_frames(struct send_ring *ring);
/* Writes the length into an IP header, and leaves its checksum alone. */
void set_ip_len(uint8_t *header, bool is_ipv6, int len);
void set_ipv4_checksum(uint8_t *header);

/* receive.c */
int fill_receive_ring(struct receive_ring *ring);
uint16_t receive_burst(void *queue, struct rte_mbuf **frames, uint16_t count);

/* filters.c */
void configure_rss(struct card *card);
bool is_addressed(const struct card *card, const struct arrival *frame);
int queue_of(const struct card *card, const struct arrival *frame);
