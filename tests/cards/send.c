/* The driver's side of a send ring: it writes descriptors, and frees buffers. */
#include "card.h"

#include <rte_errno.h>

static struct descriptor *slot(struct send_ring *ring, int64_t position)
{
	return &ring->descriptors[position % ring->len];
}

/* One descriptor always stays unused. */
static int free_descriptors(const struct send_ring *ring)
{
	return ring->len - 1 - (int)(ring->written - ring->reclaimed);
}

/* Returns whether the descriptor had the last buffer of a frame. */
static bool free_buffer(struct send_ring *ring, int64_t position)
{
	struct descriptor *descriptor = slot(ring, position);

	if (descriptor->buffer == NULL) {
		return false;
	}
	if (descriptor->buffer_position >= ring->sent && !ring->card->is_dead) {
		violation("the driver frees a buffer that the card has not read");
	}
	bool is_last = descriptor->buffer->next == NULL;
	rte_pktmbuf_free_seg(descriptor->buffer);
	descriptor->buffer = NULL;
	return is_last;
}

static int free_sent_frames(struct send_ring *ring, int most)
{
	int frames = 0;

	while (ring->reclaimed < ring->sent && frames < most) {
		frames += free_buffer(ring, ring->reclaimed++);
	}
	return frames;
}

static void free_reported_frames(struct send_ring *ring)
{
	int64_t end = ring->sent;

	while (end > ring->reclaimed && !slot(ring, end - 1)->asks_for_report) {
		end--;
	}
	while (ring->reclaimed < end) {
		free_buffer(ring, ring->reclaimed++);
	}
}

/*
 * Intel's drivers reclaim `tx_rs_thresh` descriptors at a time, and free no buffer then. If the last of them is not
 * written yet, they find an old mark "done". In 22.11 that is the one from ice_reset_tx_queue, and ice_xmit_cleanup
 * then waits at descriptors that ask for no report. In 26.03, ci_tx_xmit_cleanup finds the one of the lap before.
 */
static bool reclaim_group(struct send_ring *ring)
{
	int64_t end = ring->reclaimed + ring->report_threshold;

	if (end > ring->written && end <= ring->len) {
		violation("the driver reclaims an unwritten descriptor, which can stop the queue for good");
	}
	if (end > ring->sent && end <= ring->written) {
		return false;
	}
	ring->reclaimed = end;
	return true;
}

static int clean_wrapping_ring(struct send_ring *ring, int most)
{
	int64_t first = ring->written + ring->card->profile->cleanup_skips_oldest;
	int frames = 0;

	for (int64_t position = first; frames < most && position < ring->written + ring->len; position++) {
		if (position == first + free_descriptors(ring)) {
			/* The drivers count the unused descriptor as one in use, so they go on one too early. */
			bool has_group = ring->len - free_descriptors(ring) >= ring->report_threshold;
			if (!has_group || !reclaim_group(ring)) {
				break;
			}
		}
		frames += free_buffer(ring, position);
	}
	return frames;
}

int rte_eth_tx_done_cleanup(uint16_t port, uint16_t queue, uint32_t count)
{
	struct card *card = card_of(port);
	struct send_ring *ring = card->send_rings[queue];
	int most = (int)count ?: ring->len;

	if (!card->profile->has_done_cleanup) {
		return -ENOTSUP;
	}
	pthread_mutex_lock(&card->lock);
	bool wraps = card->profile->freeing == FREES_ON_WRAP;
	int frames = wraps ? clean_wrapping_ring(ring, most) : free_sent_frames(ring, most);
	pthread_mutex_unlock(&card->lock);
	return frames;
}

void discard_send_ring(struct send_ring *ring)
{
	for (int position = 0; position < ring->len; position++) {
		free_buffer(ring, position);
	}
}

static void clean_before_burst(struct send_ring *ring)
{
	const struct profile *profile = ring->card->profile;
	bool is_due = profile->freeing == FREES_ABOVE_BATCH ? ring->written - ring->reclaimed >= profile->batch
							    : free_descriptors(ring) < ring->free_threshold;

	if (profile->freeing == FREES_REPORTED) {
		free_reported_frames(ring);
	} else if (is_due && profile->freeing == FREES_ON_WRAP) {
		reclaim_group(ring);
	} else if (is_due) {
		free_sent_frames(ring, ring->len);
	}
}

static void check_frame(const struct card *card, const struct rte_mbuf *frame)
{
	const char *reason = NULL;
	bool is_cut = frame->ol_flags & RTE_MBUF_F_TX_TCP_SEG;
	uint64_t needed = is_cut ? RTE_ETH_TX_OFFLOAD_TCP_TSO : 0;

	if (rte_mbuf_check(frame, true, &reason) != 0) {
		violation(reason);
	}
	needed |= frame->nb_segs > 1 ? RTE_ETH_TX_OFFLOAD_MULTI_SEGS : 0;
	needed |= frame->ol_flags & RTE_MBUF_F_TX_TCP_CKSUM ? RTE_ETH_TX_OFFLOAD_TCP_CKSUM : 0;
	needed |= frame->ol_flags & RTE_MBUF_F_TX_IP_CKSUM ? RTE_ETH_TX_OFFLOAD_IPV4_CKSUM : 0;
	if (needed & ~card->config.txmode.offloads) {
		violation("a frame needs an offload that is not configured");
	}
	if (frame->nb_segs > (card->profile->info.tx_desc_lim.nb_seg_max ?: UINT16_MAX)) {
		violation("a frame has more buffers than the driver announces");
	}
	bool has_lone_payload = frame->nb_segs == 2 && frame->data_len == frame->l2_len + frame->l3_len + frame->l4_len;
	if (card->profile->loses_lone_payload && is_cut && has_lone_payload) {
		violation("the driver does not copy this payload, so the card sends old bytes");
	}
}

static int descriptors_of(const struct profile *profile, const struct rte_mbuf *frame)
{
	int step = profile->descriptor_bytes_max ?: UINT16_MAX;
	int count = (frame->ol_flags & profile->context_flags) != 0;

	for (const struct rte_mbuf *buffer = frame; buffer != NULL; buffer = buffer->next) {
		if (buffer->data_len == 0) {
			violation("a frame has an empty buffer");
		}
		count += (buffer->data_len + step - 1) / step;
	}
	return count;
}

static bool make_room(struct send_ring *ring, int descriptors)
{
	const struct profile *profile = ring->card->profile;
	bool wraps = profile->freeing == FREES_ON_WRAP;

	if (descriptors > (profile->frame_descriptors_max ?: ring->len - 1)) {
		return false;
	}
	while (descriptors > free_descriptors(ring)) {
		if (!wraps || !reclaim_group(ring)) {
			return false;
		}
	}
	/* ci_xmit_pkts of 26.03 notes a report only for the group in which a frame begins. */
	if (wraps && (ring->written % ring->report_threshold + descriptors) / ring->report_threshold > 1) {
		violation("a frame completes two groups of descriptors, which can stop the queue for good");
	}
	return true;
}

static void write_descriptor(struct send_ring *ring, uint64_t address, int len)
{
	struct descriptor *descriptor = slot(ring, ring->written++);

	descriptor->address = address;
	descriptor->len = len;
	descriptor->ends_frame = false;
	descriptor->asks_for_report = false;
}

static void write_frame(struct send_ring *ring, struct rte_mbuf *frame)
{
	const struct profile *profile = ring->card->profile;
	int step = profile->descriptor_bytes_max ?: UINT16_MAX;

	slot(ring, ring->written)->request = (struct request){
		.flags = frame->ol_flags,
		.ip_at = frame->l2_len,
		.tcp_at = frame->l2_len + frame->l3_len,
		.payload_at = frame->l2_len + frame->l3_len + frame->l4_len,
		.segment_size = frame->tso_segsz,
	};
	if (frame->ol_flags & profile->context_flags) {
		free_buffer(ring, ring->written);
		write_descriptor(ring, 0, 0);
	}
	for (struct rte_mbuf *buffer = frame; buffer != NULL; buffer = buffer->next) {
		uint64_t address =
			profile->keeps_kernel_driver ? rte_pktmbuf_mtod(buffer, uintptr_t) : rte_mbuf_data_iova(buffer);
		free_buffer(ring, ring->written);
		slot(ring, ring->written)->buffer = buffer;
		slot(ring, ring->written)->buffer_position = ring->written;
		/* The further descriptors of a long buffer keep their old buffers for another lap. */
		for (int done = 0; done < buffer->data_len; done += step) {
			write_descriptor(ring, address + done, RTE_MIN(step, buffer->data_len - done));
		}
	}
	slot(ring, ring->written - 1)->ends_frame = true;
}

uint16_t prepare_burst(void *queue, struct rte_mbuf **frames, uint16_t count)
{
	const struct profile *profile = ((const struct send_ring *)queue)->card->profile;

	for (uint16_t index = 0; profile->prepare != NULL && index < count; index++) {
		int error = profile->prepare(frames[index]);
		if (error != 0) {
			rte_errno = error;
			return index;
		}
	}
	return count;
}

uint16_t send_burst(void *queue, struct rte_mbuf **frames, uint16_t count)
{
	struct send_ring *ring = queue;
	struct card *card = ring->card;
	uint16_t taken = 0;

	if (count == 0 || (card->is_dead && card->profile->reset_sign == RESET_RECOVERING)) {
		return 0;
	}
	pthread_mutex_lock(&card->lock);
	clean_before_burst(ring);
	for (; taken < count; taken++) {
		check_frame(card, frames[taken]);
		if (!make_room(ring, descriptors_of(card->profile, frames[taken]))) {
			break;
		}
		write_frame(ring, frames[taken]);
	}
	if (card->profile->freeing == FREES_REPORTED && ring->written - ring->last_report >= card->profile->batch) {
		slot(ring, ring->written - 1)->asks_for_report = true;
		ring->last_report = ring->written;
	}
	pthread_mutex_unlock(&card->lock);
	return taken;
}
