/* Implements pollux_dpdk.h with the public headers of DPDK 22.11 to 26.03. */
#include "pollux_dpdk.h"

#include <errno.h>
#include <linux/if_packet.h>
#include <net/if.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <unistd.h>

#include <rte_dev.h>
#include <rte_errno.h>
#include <rte_ethdev.h>
#include <rte_ip.h>
#include <rte_lcore.h>
#include <rte_mbuf.h>
#include <rte_memory.h>

/* Descriptors of a receive or transmit ring, if the card has that many. */
#define RING 1024
/* QEMU gives the transmit ring of virtio-net no more than this, but the driver does not tell. */
#define VIRTIO_RING 256
/* Drivers demand that `tx_free_thresh` is at least this far below the length of the ring. */
#define FREE_THRESHOLD_GAP 4
/* Buffers that a thread keeps for itself. */
#define POOL_CACHE 256
/* A burst is full with this many buffers, so that staged frames leave enough of the pool for the receive ring. */
#define STAGED_BUFFERS_MAX 256
#define RSS_TYPES (RTE_ETH_RSS_NONFRAG_IPV4_TCP | RTE_ETH_RSS_NONFRAG_IPV6_TCP)

struct pd_device {
	uint16_t port;
	struct rte_eth_dev_info info;
	struct rte_ether_addr mac;
	bool has_rss;
	/* A packet socket that receives nothing, and the kernel's interface. -1 for a card. */
	int socket;
	char interface[IFNAMSIZ];
};

struct external {
	struct rte_mbuf_ext_shared_info shared;
	struct pd_queue *queue;
};

struct pd_queue {
	uint16_t port, index, buffer_bytes;
	struct rte_ether_addr mac;
	bool has_ip_checksum;
	struct rte_mempool *pool;
	uint16_t received_count;
	/* The first `prepared` of the staged frames have passed `rte_eth_tx_prepare`. */
	uint16_t staged_count, prepared, staged_buffers;
	uint16_t finished_count;
	uint64_t refused;
	struct rte_mbuf *received[PD_BURST], *staged[PD_BURST];
	uint16_t finished[PD_EXTERNAL_MAX];
	struct external externals[PD_EXTERNAL_MAX];
};

static int ask_interface(int socket, const char *interface, unsigned long question, struct ifreq *answer)
{
	snprintf(answer->ifr_name, IFNAMSIZ, "%s", interface);
	return ioctl(socket, question, answer) == 0 ? 0 : -errno;
}

int pd_interface_mtu(const char *interface)
{
	struct ifreq answer = {0};
	int any = socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0);
	if (any < 0) {
		return -errno;
	}
	int result = ask_interface(any, interface, SIOCGIFMTU, &answer);
	close(any);
	return result < 0 ? result : answer.ifr_mtu;
}

/* The virtual drivers cannot ask for all multicast frames. The kernel takes this request back when the process ends. */
static int open_interface(struct pd_device *device, const char *interface)
{
	struct packet_mreq request = {.mr_ifindex = if_nametoindex(interface), .mr_type = PACKET_MR_ALLMULTI};

	snprintf(device->interface, IFNAMSIZ, "%s", interface);
	device->socket = socket(AF_PACKET, SOCK_RAW | SOCK_CLOEXEC, 0);
	if (device->socket < 0) {
		return -errno;
	}
	int result = setsockopt(device->socket, SOL_PACKET, PACKET_ADD_MEMBERSHIP, &request, sizeof(request));
	return result == 0 ? 0 : -errno;
}

static int find_port(struct pd_device *device, const char *name, const char *arguments)
{
	if (rte_eth_dev_get_port_by_name(name, &device->port) != 0 &&
	    (rte_dev_probe(arguments) != 0 || rte_eth_dev_get_port_by_name(name, &device->port) != 0)) {
		return -ENODEV;
	}
	int result = rte_eth_dev_info_get(device->port, &device->info);
	return result != 0 ? result : rte_eth_macaddr_get(device->port, &device->mac);
}

int pd_open(const char *name, const char *arguments, const char *interface, struct pd_device **opened,
	    struct pd_abilities *abilities)
{
	struct pd_device *device = calloc(1, sizeof(*device));
	if (device == NULL) {
		return -ENOMEM;
	}
	device->socket = -1;
	int result = interface == NULL ? 0 : open_interface(device, interface);
	if (result != 0 || (result = find_port(device, name, arguments)) != 0) {
		if (device->socket >= 0) {
			close(device->socket);
		}
		free(device);
		return result;
	}
	const struct rte_eth_dev_info *info = &device->info;
	bool has_chains = info->tx_offload_capa & RTE_ETH_TX_OFFLOAD_MULTI_SEGS;
	/* A driver that sets its other limits may leave these at 0. */
	uint16_t frame_max = info->tx_desc_lim.nb_mtu_seg_max ?: UINT16_MAX;
	uint16_t segment_max = info->tx_desc_lim.nb_seg_max ?: UINT16_MAX;
	*abilities = (struct pd_abilities){
		.queues_max = RTE_MIN(info->max_rx_queues, info->max_tx_queues),
		.frame_buffers_max = has_chains ? frame_max : 1,
		.segment_buffers_max = has_chains ? segment_max : 1,
		.checksum = info->tx_offload_capa & RTE_ETH_TX_OFFLOAD_TCP_CKSUM,
		.segmentation = info->tx_offload_capa & RTE_ETH_TX_OFFLOAD_TCP_TSO,
	};
	memcpy(abilities->mac, &device->mac, sizeof(abilities->mac));
	*opened = device;
	return 0;
}

static int configure(struct pd_device *device, const struct pd_setup *setup)
{
	const struct rte_eth_dev_info *info = &device->info;
	struct rte_eth_conf config = {0};
	uint64_t wanted = RTE_ETH_TX_OFFLOAD_MULTI_SEGS;

	wanted |= setup->checksum ? RTE_ETH_TX_OFFLOAD_TCP_CKSUM : 0;
	wanted |= setup->segmentation ? RTE_ETH_TX_OFFLOAD_TCP_TSO | RTE_ETH_TX_OFFLOAD_IPV4_CKSUM : 0;
	config.txmode.offloads = wanted & info->tx_offload_capa;
	/* VLAN tags stay in the frames, and one buffer holds a whole frame. */
	config.rxmode.offloads = RTE_ETH_RX_OFFLOAD_TCP_CKSUM & info->rx_offload_capa;
	config.rxmode.mtu = setup->mtu;
	device->has_rss = setup->queues > 1 && (info->flow_type_rss_offloads & RSS_TYPES) != 0;
	if (device->has_rss) {
		config.rxmode.mq_mode = RTE_ETH_MQ_RX_RSS;
		config.rx_adv_conf.rss_conf.rss_hf = info->flow_type_rss_offloads & RSS_TYPES;
	}
	return rte_eth_dev_configure(device->port, setup->queues, setup->queues, &config);
}

/* The driver calls this while it sends or cleans, so on the thread of the queue. */
static void on_external_freed(void *address, void *context)
{
	struct external *external = context;
	struct pd_queue *queue = external->queue;

	queue->finished[queue->finished_count++] = external - queue->externals;
}

static struct pd_queue *create_queue(const struct pd_device *device, const struct pd_setup *setup, uint16_t index)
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

static int set_up_rings(const struct pd_device *device, const struct pd_queue *queue)
{
	uint16_t receive = RING, transmit = strcmp(device->info.driver_name, "net_virtio") == 0 ? VIRTIO_RING : RING;
	struct rte_eth_txconf config = device->info.default_txconf;
	int node = queue->pool->socket_id;

	int result = rte_eth_dev_adjust_nb_rx_tx_desc(device->port, &receive, &transmit);
	if (result != 0 ||
	    (result = rte_eth_rx_queue_setup(device->port, queue->index, receive, node, NULL, queue->pool)) != 0) {
		return result;
	}
	/* A driver frees sent frames when fewer descriptors than this are free: so in each burst. */
	config.tx_free_thresh = transmit - RTE_MAX(config.tx_rs_thresh, FREE_THRESHOLD_GAP);
	if (rte_eth_tx_queue_setup(device->port, queue->index, transmit, node, &config) == 0) {
		return 0;
	}
	return rte_eth_tx_queue_setup(device->port, queue->index, transmit, node, NULL);
}

int pd_start(struct pd_device *device, const struct pd_setup *setup, struct pd_queue **queues, const char **step)
{
	*step = "set the MTU, the queues and the offloads";
	int result = configure(device, setup);
	for (uint16_t index = 0; result == 0 && index < setup->queues; index++) {
		*step = "allocate the buffers of a queue";
		queues[index] = create_queue(device, setup, index);
		if (queues[index] == NULL) {
			return -ENOMEM;
		}
		*step = "set up a queue";
		result = set_up_rings(device, queues[index]);
	}
	if (result != 0) {
		return result;
	}
	*step = "start the device";
	result = rte_eth_dev_start(device->port);
	if (result != 0 || device->socket >= 0) {
		return result;
	}
	/* Neighbor Discovery uses multicast. A driver that has no such switch does not filter. */
	*step = "receive all multicast frames";
	result = rte_eth_allmulticast_enable(device->port);
	return result == -ENOTSUP ? 0 : result;
}

int pd_read_rss(const struct pd_device *device, struct pd_rss *rss)
{
	struct rte_eth_rss_reta_entry64 groups[PD_TABLE_MAX / RTE_ETH_RETA_GROUP_SIZE];
	struct rte_eth_dev_info info;

	/* The length of the table may depend on the number of queues. */
	if (!device->has_rss || rte_eth_dev_info_get(device->port, &info) != 0 || info.reta_size > PD_TABLE_MAX) {
		return -ENOTSUP;
	}
	struct rte_eth_rss_conf config = {.rss_key = rss->key, .rss_key_len = info.hash_key_size};
	memset(groups, 0xff, sizeof(groups));
	int result = rte_eth_dev_rss_hash_conf_get(device->port, &config);
	if (result != 0 || (result = rte_eth_dev_rss_reta_query(device->port, groups, info.reta_size)) != 0) {
		return result;
	}
	rss->key_len = info.hash_key_size;
	rss->table_len = info.reta_size;
	for (uint16_t entry = 0; entry < info.reta_size; entry++) {
		rss->table[entry] = groups[entry / RTE_ETH_RETA_GROUP_SIZE].reta[entry % RTE_ETH_RETA_GROUP_SIZE];
	}
	return 0;
}

bool pd_is_link_up(const struct pd_device *device)
{
	struct rte_eth_link link;
	struct ifreq answer = {0};

	/* For the virtual drivers of DPDK 22.11, the link is always up. */
	if (device->socket >= 0) {
		return ask_interface(device->socket, device->interface, SIOCGIFFLAGS, &answer) == 0 &&
		       (answer.ifr_flags & IFF_RUNNING);
	}
	return rte_eth_link_get_nowait(device->port, &link) == 0 && link.link_status == RTE_ETH_LINK_UP;
}

uint64_t pd_missed(const struct pd_device *device)
{
	struct rte_eth_stats stats;

	return rte_eth_stats_get(device->port, &stats) == 0 ? stats.imissed : 0;
}

int pd_register_memory(size_t address, size_t bytes)
{
	return rte_extmem_register((void *)address, bytes, NULL, 0, RTE_PGSIZE_2M) == 0 ? 0 : -rte_errno;
}

void pd_unregister_memory(size_t address, size_t bytes)
{
	rte_extmem_unregister((void *)address, bytes);
}

int pd_map(const struct pd_device *device, size_t address, size_t bytes)
{
	return rte_dev_dma_map(device->info.device, (void *)address, address, bytes) == 0 ? 0 : -(rte_errno ?: EIO);
}

void pd_unmap(const struct pd_device *device, size_t address, size_t bytes)
{
	rte_dev_dma_unmap(device->info.device, (void *)address, address, bytes);
}

int pd_register_thread(void)
{
	return rte_lcore_id() != LCORE_ID_ANY || rte_thread_register() == 0 ? 0 : -rte_errno;
}

uint16_t pd_receive(struct pd_queue *queue, struct pd_received *frames, uint16_t count)
{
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
		frames[kept++] = (struct pd_received){(const uint8_t *)header, buffer->data_len, is_checked};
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
static uint32_t fill(struct pd_queue *queue, struct rte_mbuf **next, const struct pd_part *parts, uint16_t count)
{
	struct rte_mbuf *buffer = NULL;
	uint32_t total = 0;
	uint16_t room = 0;

	for (const struct pd_part *part = parts; part < parts + count; part++) {
		total += part->len;
		if (part->token != PD_COPY) {
			struct rte_mbuf_ext_shared_info *shared = &queue->externals[part->token].shared;
			buffer = *next++;
			rte_mbuf_ext_refcnt_set(shared, 1);
			void *bytes = (void *)part->bytes;
			rte_pktmbuf_attach_extbuf(buffer, bytes, (uintptr_t)bytes, part->len, shared);
			buffer->data_len = part->len;
			room = 0;
			continue;
		}
		for (uint16_t done = 0; done < part->len;) {
			if (room == 0) {
				buffer = *next++;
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
	frame->pkt_len = fill(queue, chain, parts, count);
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
	memmove(queue->staged + first, queue->staged + first + count, (queue->staged_count - first) * sizeof(void *));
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
		unstage(queue, 0, rte_eth_tx_burst(queue->port, queue->index, queue->staged, queue->staged_count));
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
	rte_eth_tx_done_cleanup(queue->port, queue->index, 0);
}

uint16_t pd_take_finished(struct pd_queue *queue, const uint16_t **tokens)
{
	uint16_t count = queue->finished_count;

	*tokens = queue->finished;
	queue->finished_count = 0;
	return count;
}

uint64_t pd_refused(const struct pd_queue *queue)
{
	return queue->refused;
}
