/* The part of the shim that moves frames: one queue pair, with its pool of buffers. */
#include "device.h"

#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <rte_ip.h>
#include <rte_mbuf.h>

/* Drivers demand that `tx_free_thresh` is at least this far below the length of the ring. */
#define FREE_THRESHOLD_GAP 4
/* Buffers that a thread keeps for itself. */
#define POOL_CACHE 256
/* A burst is full with this many buffers, so that staged frames leave enough of the pool for the receive ring. */
#define STAGED_BUFFERS_MAX 256

struct external {
	struct rte_mbuf_ext_shared_info shared;
	struct pd_queue *queue;
};

struct pd_queue {
	struct pd_device *device;
	pthread_t owner;
	uint16_t port, index, buffer_bytes;
	struct rte_ether_addr mac;
	bool has_ip_checksum, may_clean;
	struct rte_mempool *pool;
	uint16_t received_count;
	/* The first `prepared` of the staged frames have passed `rte_eth_tx_prepare`. */
	uint16_t staged_count, prepared, staged_buffers;
	uint16_t finished_count;
	uint64_t taken, refused;
	struct rte_mbuf *received[PD_BURST], *staged[PD_BURST];
	uint16_t finished[PD_EXTERNAL_MAX];
	struct external externals[PD_EXTERNAL_MAX];
	/* Room for the received frames that have several buffers. Its pages take memory when they are first used. */
	uint8_t straight[PD_BURST * PD_JOINED_MAX];
};

/*
 * The driver calls this while it sends or cleans, so on the thread of the queue. On another thread, it is emptying
 * its rings for a reset, and bnxt does not always report that. The pieces then stay held until the process ends.
 */
static void on_external_freed(void *address, void *context)
{
	struct external *external = context;
	struct pd_queue *queue = external->queue;

	if (pthread_equal(pthread_self(), queue->owner)) {
		queue->finished[queue->finished_count++] = external - queue->externals;
	} else if (queue->device->event == PD_EVENT_NONE) {
		queue->device->event = PD_EVENT_RESET;
	}
}

struct pd_queue *pd_create_queue(struct pd_device *device, const struct pd_setup *setup, uint16_t index)
{
	char name[RTE_MEMPOOL_NAMESIZE];
	uint16_t room = RTE_PKTMBUF_HEADROOM + setup->buffer_bytes;
	int node = rte_eth_dev_socket_id(device->port);

	snprintf(name, sizeof(name), "port%u_queue%u", device->port, index);
	/* The card's own NUMA node may have no hugepages. */
	struct rte_mempool *pool = rte_pktmbuf_pool_create(name, setup->buffers, POOL_CACHE, 0, room, node)
		?: rte_pktmbuf_pool_create(name, setup->buffers, POOL_CACHE, 0, room, SOCKET_ID_ANY);
	struct pd_queue *queue = pool == NULL ? NULL : calloc(1, sizeof(*queue));
	if (queue == NULL) {
		return NULL;
	}
	queue->may_clean = setup->may_clean;
	queue->device = device;
	queue->port = device->port;
	queue->index = index;
	queue->buffer_bytes = setup->buffer_bytes;
	queue->mac = device->mac;
	queue->has_ip_checksum = device->info.tx_offload_capa & RTE_ETH_TX_OFFLOAD_IPV4_CKSUM;
	queue->pool = pool;
	for (struct external *external = queue->externals; external < queue->externals + PD_EXTERNAL_MAX; external++) {
		external->shared.free_cb = on_external_freed;
		external->shared.fcb_opaque = external;
		external->queue = queue;
	}
	return queue;
}

int pd_set_up_rings(const struct pd_queue *queue, const struct pd_setup *setup)
{
	const struct pd_device *device = queue->device;
	uint16_t receive = setup->receive_ring;
	uint16_t transmit = setup->transmit_ring;
	struct rte_eth_txconf config = device->info.default_txconf;
	int node = queue->pool->socket_id;

	int result = rte_eth_dev_adjust_nb_rx_tx_desc(device->port, &receive, &transmit);
	if (result == 0) {
		result = rte_eth_rx_queue_setup(device->port, queue->index, receive, node, NULL, queue->pool);
	}
	if (result != 0) {
		return result;
	}
	/* Most drivers free sent frames when fewer descriptors than this are free: so in each burst. */
	config.tx_free_thresh = transmit - RTE_MAX(config.tx_rs_thresh, FREE_THRESHOLD_GAP);
	if (rte_eth_tx_queue_setup(device->port, queue->index, transmit, node, &config) == 0) {
		return 0;
	}
	return rte_eth_tx_queue_setup(device->port, queue->index, transmit, node, NULL);
}

void pd_attach(struct pd_queue *queue)
{
	queue->owner = pthread_self();
}

/* Copies a frame that has several buffers to `room`. Returns the bytes that it takes there. */
static uint32_t straighten(const struct rte_mbuf *chain, struct pd_received *frame, uint8_t *room)
{
	const void *bytes = chain->pkt_len <= PD_JOINED_MAX ? rte_pktmbuf_read(chain, 0, chain->pkt_len, room) : NULL;

	/* The stack counts a frame that is cut short as invalid. */
	if (bytes == NULL) {
		return 0;
	}
	frame->bytes = bytes;
	frame->len = chain->pkt_len;
	return chain->pkt_len;
}

uint16_t pd_receive(struct pd_queue *queue, struct pd_received *frames, uint16_t count)
{
	uint8_t *room = queue->straight;
	uint16_t kept = 0;

	queue->received_count = rte_eth_rx_burst(queue->port, queue->index, queue->received, RTE_MIN(count, PD_BURST));
	for (uint16_t index = 0; index < queue->received_count; index++) {
		const struct rte_mbuf *buffer = queue->received[index];
		const struct rte_ether_hdr *header = rte_pktmbuf_mtod(buffer, const struct rte_ether_hdr *);
		/* af_packet also shows what the kernel sends through the interface. */
		if (buffer->data_len < sizeof(*header) ||
		    memcmp(&header->src_addr, &queue->mac, sizeof(queue->mac)) == 0) {
			continue;
		}
		/* RTE_MBUF_F_RX_L4_CKSUM_NONE has this bit too: the field is incomplete, but the bytes are intact. */
		bool is_checked = buffer->ol_flags & RTE_MBUF_F_RX_L4_CKSUM_GOOD;
		frames[kept] = (struct pd_received){(const uint8_t *)header, buffer->data_len, is_checked};
		/* The card has joined segments. gve also cuts a jumbo frame into pages. */
		if (buffer->nb_segs > 1) {
			room += straighten(buffer, &frames[kept], room);
		}
		kept++;
	}
	if (kept == 0) {
		pd_release(queue);
	}
	return kept;
}

void pd_release(struct pd_queue *queue)
{
	if (queue->received_count > 0) {
		rte_pktmbuf_free_bulk(queue->received, queue->received_count);
		queue->received_count = 0;
	}
}

static void request_offload(const struct pd_queue *queue, struct rte_mbuf *frame, uint16_t headers,
			    const struct pd_offload *offload)
{
	frame->l2_len = offload->ip_at;
	frame->l3_len = offload->tcp_at - offload->ip_at;
	frame->l4_len = headers - offload->tcp_at;
	frame->ol_flags |= RTE_MBUF_F_TX_TCP_CKSUM | (offload->is_ipv6 ? RTE_MBUF_F_TX_IPV6 : RTE_MBUF_F_TX_IPV4);
	if (offload->segment_size == 0) {
		return;
	}
	frame->tso_segsz = offload->segment_size;
	frame->ol_flags |= RTE_MBUF_F_TX_TCP_SEG;
	/* Each frame gets another length, and so another checksum of its IPv4 header. virtio does that unasked. */
	if (!offload->is_ipv6 && queue->has_ip_checksum) {
		frame->ol_flags |= RTE_MBUF_F_TX_IP_CKSUM;
		rte_pktmbuf_mtod_offset(frame, struct rte_ipv4_hdr *, offload->ip_at)->hdr_checksum = 0;
	}
}

/* Puts the parts into the buffers, and returns the number of bytes. */
static uint32_t fill(struct pd_queue *queue, struct rte_mbuf **chain, uint16_t buffers, const struct pd_part *parts,
		     uint16_t count)
{
	uint16_t used = 0;
	struct rte_mbuf *buffer = NULL;
	uint32_t total = 0;
	uint16_t room = 0;

	for (const struct pd_part *part = parts; part < parts + count; part++) {
		total += part->len;
		if (part->token != PD_COPY) {
			struct rte_mbuf_ext_shared_info *shared = &queue->externals[part->token].shared;
			RTE_VERIFY(used < buffers);
			buffer = chain[used++];
			rte_mbuf_ext_refcnt_set(shared, 1);
			rte_pktmbuf_attach_extbuf(buffer, (void *)part->bytes, part->dma_address, part->len, shared);
			buffer->data_len = part->len;
			room = 0;
			continue;
		}
		for (uint16_t done = 0; done < part->len;) {
			if (room == 0) {
				RTE_VERIFY(used < buffers);
				buffer = chain[used++];
				room = queue->buffer_bytes;
			}
			uint16_t len = RTE_MIN(room, part->len - done);
			memcpy(rte_pktmbuf_mtod_offset(buffer, void *, buffer->data_len), part->bytes + done, len);
			buffer->data_len += len;
			room -= len;
			done += len;
		}
	}
	return total;
}

static bool is_burst_full(const struct pd_queue *queue)
{
	return queue->staged_count == PD_BURST || queue->staged_buffers >= STAGED_BUFFERS_MAX;
}

bool pd_stage(struct pd_queue *queue, const struct pd_part *parts, uint16_t count, uint16_t buffers,
	      const struct pd_offload *offload)
{
	struct rte_mbuf *chain[buffers];

	if (is_burst_full(queue)) {
		pd_transmit(queue);
	}
	if (is_burst_full(queue) || rte_pktmbuf_alloc_bulk(queue->pool, chain, buffers) != 0) {
		return false;
	}
	struct rte_mbuf *frame = chain[0];
	frame->pkt_len = fill(queue, chain, buffers, parts, count);
	frame->nb_segs = buffers;
	for (uint16_t index = 1; index < buffers; index++) {
		chain[index - 1]->next = chain[index];
	}
	if (offload != NULL) {
		request_offload(queue, frame, parts[0].len, offload);
	}
	queue->staged[queue->staged_count++] = frame;
	queue->staged_buffers += buffers;
	return true;
}

static void unstage(struct pd_queue *queue, uint16_t first, uint16_t count)
{
	queue->staged_count -= count;
	memmove((void *)(queue->staged + first), (const void *)(queue->staged + first + count),
		(queue->staged_count - first) * sizeof(void *));
}

uint16_t pd_transmit(struct pd_queue *queue)
{
	/* This writes the checksum field as the card needs it. virtio needs that for segmentation too. */
	while (queue->prepared < queue->staged_count) {
		queue->prepared += rte_eth_tx_prepare(queue->port, queue->index, queue->staged + queue->prepared,
						      queue->staged_count - queue->prepared);
		if (queue->prepared < queue->staged_count) {
			rte_pktmbuf_free(queue->staged[queue->prepared]);
			unstage(queue, queue->prepared, 1);
			queue->refused++;
		}
	}
	if (queue->staged_count > 0) {
		uint16_t taken = rte_eth_tx_burst(queue->port, queue->index, queue->staged, queue->staged_count);
		unstage(queue, 0, taken);
		queue->taken += taken;
	}
	queue->prepared = queue->staged_count;
	queue->staged_buffers = 0;
	for (uint16_t index = 0; index < queue->staged_count; index++) {
		queue->staged_buffers += queue->staged[index]->nb_segs;
	}
	return queue->staged_count;
}

void pd_clean(struct pd_queue *queue)
{
	if (queue->may_clean) {
		rte_eth_tx_done_cleanup(queue->port, queue->index, 0);
	}
}

uint16_t pd_take_finished(struct pd_queue *queue, const uint16_t **tokens)
{
	uint16_t count = queue->finished_count;

	*tokens = queue->finished;
	queue->finished_count = 0;
	return count;
}

uint64_t pd_taken(const struct pd_queue *queue)
{
	return queue->taken;
}

uint64_t pd_refused(const struct pd_queue *queue)
{
	return queue->refused;
}
