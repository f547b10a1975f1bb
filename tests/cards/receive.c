/* Takes frames from the wire to the receive rings, joins segments, and hands them out as mbufs. */
#include "card.h"

#include <unistd.h>

#include <rte_ip.h>
#include <rte_tcp.h>

enum {
	/* Ethernet pads a frame to this length. */
	PADDED_LEN = RTE_ETHER_MIN_LEN - RTE_ETHER_CRC_LEN,
	FIXED_CHAIN_MAX = 32,
	READS_PER_POLL = 64,
	/* A queue that has found nothing this often sleeps in each poll, which leaves the CPU to other tests. */
	IDLE_POLLS = 64,
	NAP_MICROS = 200,
};

static bool has_offload(const struct card *card, uint64_t offloads)
{
	return (card->config.rxmode.offloads & offloads) != 0;
}

static int buffer_bytes(const struct receive_ring *ring)
{
	int room = rte_pktmbuf_data_room_size(ring->pool) - RTE_PKTMBUF_HEADROOM;

	return RTE_MIN(room, ring->card->profile->receive_bytes_max ?: room);
}

/* A driver that announces no limit for joined frames ignores the configured one. */
static int longest_frame(const struct card *card)
{
	if (!has_offload(card, RTE_ETH_RX_OFFLOAD_TCP_LRO)) {
		return card->mtu + RTE_ETHER_HDR_LEN + RTE_VLAN_HLEN;
	}
	return card->profile->info.max_lro_pkt_size == 0 ? UINT16_MAX : (int)card->config.rxmode.max_lro_pkt_size;
}

/* A driver replaces each buffer that it hands out. So the pool lacks those of a full ring for good. */
int fill_receive_ring(struct receive_ring *ring)
{
	const struct card *card = ring->card;
	bool has_chains = has_offload(card, RTE_ETH_RX_OFFLOAD_SCATTER | RTE_ETH_RX_OFFLOAD_TCP_LRO);
	int buffers = ring->len * (has_chains ? 1 + card->profile->aggregation_factor : 1);

	ring->frames_max = ring->len;
	if (card->profile->has_fixed_chains) {
		int chain = (int)rte_align32pow2((longest_frame(card) - 1) / buffer_bytes(ring) + 1);
		if (chain > (has_offload(card, RTE_ETH_RX_OFFLOAD_SCATTER) ? FIXED_CHAIN_MAX : 1)) {
			return -ENOSPC;
		}
		ring->frames_max /= chain;
	}
	for (int index = 0; index < buffers; index++) {
		if (rte_pktmbuf_alloc(ring->pool) == NULL) {
			return -ENOMEM;
		}
	}
	return 0;
}

static struct rte_tcp_hdr *tcp_of(const struct arrival *frame)
{
	return (struct rte_tcp_hdr *)(frame->bytes + frame->tcp_at);
}

/* The frame comes from the kernel, so its headers are whole. */
static void find_headers(struct arrival *frame)
{
	int ip_at = RTE_ETHER_HDR_LEN;
	uint16_t type = ntohs(((const struct rte_ether_hdr *)frame->bytes)->ether_type);

	if (type == RTE_ETHER_TYPE_VLAN) {
		type = ntohs(((const struct rte_vlan_hdr *)(frame->bytes + ip_at))->eth_proto);
		ip_at += RTE_VLAN_HLEN;
	}
	const struct rte_ipv4_hdr *ipv4 = (const struct rte_ipv4_hdr *)(frame->bytes + ip_at);
	const struct rte_ipv6_hdr *ipv6 = (const struct rte_ipv6_hdr *)(frame->bytes + ip_at);
	frame->is_ipv6 = type == RTE_ETHER_TYPE_IPV6;
	if ((frame->is_ipv6 && ipv6->proto == IPPROTO_TCP) ||
	    (type == RTE_ETHER_TYPE_IPV4 && ipv4->next_proto_id == IPPROTO_TCP)) {
		frame->ip_at = ip_at;
		frame->tcp_at = ip_at + (frame->is_ipv6 ? (int)sizeof(*ipv6) : rte_ipv4_hdr_len(ipv4));
		frame->payload_at = frame->tcp_at + 4 * (tcp_of(frame)->data_off >> 4);
	}
}

static bool is_plain_data(const struct arrival *frame)
{
	return frame->tcp_at != 0 && frame->len > frame->payload_at &&
	       (tcp_of(frame)->tcp_flags & ~RTE_TCP_PSH_FLAG) == RTE_TCP_ACK_FLAG;
}

static bool continues(const struct arrival *last, const struct arrival *next)
{
	const struct rte_tcp_hdr *old = tcp_of(last);
	const struct rte_tcp_hdr *new = tcp_of(next);

	return is_plain_data(last) && is_plain_data(next) && last->payload_at == next->payload_at &&
	       old->src_port == new->src_port && old->dst_port == new->dst_port && old->recv_ack == new->recv_ack &&
	       ntohl(old->sent_seq) + last->len - last->payload_at == ntohl(new->sent_seq);
}

static void append(struct arrival *frame, const uint8_t *bytes, int len)
{
	uint8_t *longer = realloc(frame->bytes, frame->len + len);

	if (longer == NULL) {
		violation("the heap is full");
	}
	mempcpy(longer + frame->len, bytes, len);
	frame->bytes = longer;
	frame->len += len;
}

/* The joined frame keeps the TCP checksum of its first segment. */
static bool join(struct receive_ring *ring, const struct arrival *next)
{
	if (!has_offload(ring->card, RTE_ETH_RX_OFFLOAD_TCP_LRO) || ring->arrived == ring->taken) {
		return false;
	}
	struct arrival *last = &ring->arrivals[(ring->arrived - 1) % ring->len];
	int payload = next->len - next->payload_at;
	if (!continues(last, next) || last->len + payload > longest_frame(ring->card)) {
		return false;
	}
	append(last, next->bytes + next->payload_at, payload);
	last->is_joined = true;
	tcp_of(last)->tcp_flags |= tcp_of(next)->tcp_flags;
	tcp_of(last)->rx_win = tcp_of(next)->rx_win;
	set_ip_len(last->bytes + last->ip_at, last->is_ipv6, last->len - last->ip_at);
	if (!last->is_ipv6) {
		set_ipv4_checksum(last->bytes + last->ip_at);
	}
	return true;
}

static bool is_full(const struct receive_ring *ring)
{
	return ring->arrived - ring->taken == ring->frames_max;
}

/* Returns false if the wire has no frame. */
static bool read_wire(struct card *card)
{
	uint8_t bytes[FRAME_MAX];
	struct arrival frame = {.bytes = bytes, .len = (int)read(card->wire, bytes, sizeof(bytes))};

	if (frame.len < RTE_ETHER_HDR_LEN) {
		return false;
	}
	if (!is_addressed(card, &frame) || frame.len > card->mtu + RTE_ETHER_HDR_LEN + RTE_VLAN_HLEN) {
		return true;
	}
	find_headers(&frame);
	struct receive_ring *ring = card->receive_rings[queue_of(card, &frame)];
	if (is_full(ring)) {
		card->missed++;
	} else if (!join(ring, &frame)) {
		struct arrival *stored = &ring->arrivals[ring->arrived++ % ring->len];
		*stored = frame;
		stored->bytes = NULL;
		stored->len = 0;
		append(stored, bytes, frame.len);
	}
	return true;
}

/* Returns NULL if the pool is empty. */
static struct rte_mbuf *to_buffers(const struct receive_ring *ring, struct arrival *frame)
{
	static const uint8_t padding[PADDED_LEN];
	struct rte_mbuf *first = NULL;
	int done = 0;

	if (frame->len < PADDED_LEN) {
		append(frame, padding, PADDED_LEN - frame->len);
	}
	do {
		struct rte_mbuf *buffer = rte_pktmbuf_alloc(ring->pool);
		if (buffer == NULL) {
			rte_pktmbuf_free(first);
			return NULL;
		}
		buffer->data_len = RTE_MIN(buffer_bytes(ring), frame->len - done);
		buffer->pkt_len = buffer->data_len;
		mempcpy(rte_pktmbuf_mtod(buffer, void *), frame->bytes + done, buffer->data_len);
		done += buffer->data_len;
		if (first == NULL) {
			first = buffer;
		} else {
			rte_pktmbuf_chain(first, buffer);
		}
	} while (done < frame->len);
	bool is_checked = frame->tcp_at != 0 && has_offload(ring->card, RTE_ETH_RX_OFFLOAD_TCP_CKSUM);
	first->ol_flags = (is_checked ? RTE_MBUF_F_RX_L4_CKSUM_GOOD : 0) | (frame->is_joined ? RTE_MBUF_F_RX_LRO : 0);
	return first;
}

static uint16_t hand_out(struct receive_ring *ring, struct rte_mbuf **frames, uint16_t most)
{
	uint16_t count = 0;

	for (; count < most && ring->taken < ring->arrived; count++) {
		struct arrival *frame = &ring->arrivals[ring->taken % ring->len];
		frames[count] = to_buffers(ring, frame);
		if (frames[count] == NULL) {
			break;
		}
		free(frame->bytes);
		ring->taken++;
	}
	return count;
}

/* The card works only here, also for the send ring. So a test decides how late the card reads a frame. */
uint16_t receive_burst(void *queue, struct rte_mbuf **frames, uint16_t count)
{
	struct receive_ring *ring = queue;
	struct card *card = ring->card;
	int64_t work_before = ring->partner->sent + ring->taken;
	uint16_t taken = 0;

	is_data_core = true;
	pthread_mutex_lock(&card->lock);
	if (!card->is_dead) {
		send_written_frames(ring->partner);
		int reads = 0;
		while (reads < READS_PER_POLL && !is_full(ring) && read_wire(card)) {
			reads++;
		}
		taken = hand_out(ring, frames, count);
	}
	pthread_mutex_unlock(&card->lock);
	ring->idle_polls = ring->partner->sent + ring->taken == work_before ? ring->idle_polls + 1 : 0;
	if (ring->idle_polls > IDLE_POLLS) {
		usleep(NAP_MICROS);
	}
	return taken;
}
