/* The card's side of a send ring: it reads the buffers, cuts segments, computes checksums, and writes to the wire. */
#include "card.h"

#include <unistd.h>

#include <rte_ip.h>
#include <rte_tcp.h>

/* A frame as the card has read it. */
struct gathered {
	struct request request;
	int len;
	/* Where the bytes of each descriptor begin. */
	int starts[RING_MAX];
	int start_count;
	uint8_t bytes[FRAME_MAX];
};

void set_ip_len(uint8_t *header, bool is_ipv6, int len)
{
	if (is_ipv6) {
		((struct rte_ipv6_hdr *)header)->payload_len = htons(len - sizeof(struct rte_ipv6_hdr));
	} else {
		((struct rte_ipv4_hdr *)header)->total_length = htons(len);
	}
}

void set_ipv4_checksum(uint8_t *header)
{
	struct rte_ipv4_hdr *ip = (struct rte_ipv4_hdr *)header;

	ip->hdr_checksum = 0;
	ip->hdr_checksum = rte_ipv4_cksum(ip);
}

static void set_checksums(const struct profile *profile, const struct request *request, uint8_t *bytes, int len)
{
	void *ip = bytes + request->ip_at;
	struct rte_tcp_hdr *tcp = (struct rte_tcp_hdr *)(bytes + request->tcp_at);
	bool is_ipv6 = request->flags & RTE_MBUF_F_TX_IPV6;
	bool is_cut = request->flags & RTE_MBUF_F_TX_TCP_SEG;
	/* A card that cannot be asked for an IPv4 checksum completes the frames that it cuts by itself. */
	bool is_automatic = is_cut && !(profile->info.tx_offload_capa & RTE_ETH_TX_OFFLOAD_IPV4_CKSUM);

	if ((request->flags & RTE_MBUF_F_TX_IP_CKSUM) || (is_automatic && !is_ipv6)) {
		set_ipv4_checksum(ip);
	}
	if (!is_cut && !(request->flags & RTE_MBUF_F_TX_TCP_CKSUM)) {
		return;
	}
	if (!profile->adds_to_checksum || is_automatic) {
		tcp->cksum = is_ipv6 ? rte_ipv6_phdr_cksum(ip, 0) : rte_ipv4_phdr_cksum(ip, 0);
	} else if (is_cut) {
		uint16_t terms[] = {tcp->cksum, htons(len - request->tcp_at)};
		tcp->cksum = rte_raw_cksum(terms, sizeof(terms));
	}
	tcp->cksum = ~rte_raw_cksum(tcp, len - request->tcp_at);
}

static void emit(const struct card *card, const struct request *request, uint8_t *bytes, int len)
{
	bool has_tag = ((const struct rte_ether_hdr *)bytes)->ether_type == htons(RTE_ETHER_TYPE_VLAN);

	if (len > card->mtu + RTE_ETHER_HDR_LEN + (has_tag ? RTE_VLAN_HLEN : 0)) {
		violation("a frame is longer than the MTU that the card was told");
	}
	set_checksums(card->profile, request, bytes, len);
	/* EIO means that the link has just gone down. */
	if (write(card->wire, bytes, len) < 0 && errno != EIO) {
		violation("the TAP device refuses a frame");
	}
}

/* Checks the number of descriptors from which these bytes come. The headers of a cut segment count as one more. */
static void check_span(const struct card *card, const struct gathered *frame, int start, int end)
{
	int descriptors = start > 0 ? 2 : 1;

	for (int index = 0; index < frame->start_count; index++) {
		descriptors += frame->starts[index] > start && frame->starts[index] < end;
	}
	if (descriptors > card->profile->info.tx_desc_lim.nb_mtu_seg_max) {
		violation("a frame on the wire spans more descriptors than the card can read");
	}
}

static void cut(const struct card *card, const struct gathered *frame)
{
	const struct request *request = &frame->request;
	uint8_t bytes[FRAME_MAX];
	struct rte_tcp_hdr *tcp = (struct rte_tcp_hdr *)(bytes + request->tcp_at);

	if (request->segment_size == 0 || frame->len <= request->payload_at) {
		violation("a frame to cut has no segment size or no payload");
	}
	for (int start = request->payload_at; start < frame->len; start += request->segment_size) {
		int end = RTE_MIN(start + request->segment_size, frame->len);
		int len = request->payload_at + end - start;
		check_span(card, frame, start, end);
		mempcpy(mempcpy(bytes, frame->bytes, request->payload_at), frame->bytes + start, end - start);
		set_ip_len(bytes + request->ip_at, request->flags & RTE_MBUF_F_TX_IPV6, len - request->ip_at);
		tcp->sent_seq = htonl(ntohl(tcp->sent_seq) + start - request->payload_at);
		if (end < frame->len) {
			tcp->tcp_flags &= ~(RTE_TCP_FIN_FLAG | RTE_TCP_PSH_FLAG);
		}
		emit(card, request, bytes, len);
	}
}

static void gather(struct send_ring *ring, struct gathered *frame)
{
	const struct descriptor *next = NULL;

	frame->request = ring->descriptors[ring->sent % ring->len].request;
	frame->len = 0;
	frame->start_count = 0;
	do {
		next = &ring->descriptors[ring->sent++ % ring->len];
		if (frame->len + next->len > FRAME_MAX) {
			violation("a frame is longer than any IP packet");
		}
		if (next->len > 0) {
			mempcpy(frame->bytes + frame->len, dma_read(ring->card, next->address, next->len), next->len);
			frame->starts[frame->start_count++] = frame->len;
			frame->len += next->len;
		}
	} while (!next->ends_frame);
	if (frame->len < RTE_ETHER_HDR_LEN) {
		violation("a frame has no Ethernet header");
	}
}

void send_written_frames(struct send_ring *ring)
{
	const struct card *card = ring->card;
	struct gathered frame;

	if (ring->sent == ring->written || card->is_stalled || !is_wire_up(card)) {
		return;
	}
	while (ring->sent < ring->written) {
		gather(ring, &frame);
		if (frame.request.flags & RTE_MBUF_F_TX_TCP_SEG) {
			cut(card, &frame);
		} else {
			check_span(card, &frame, 0, frame.len);
			emit(card, &frame.request, frame.bytes, frame.len);
		}
	}
}
