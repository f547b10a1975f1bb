/*
 * Implements pollux_dpdk.h with the public headers of DPDK 22.11 to 26.03. This file opens, starts and watches a
 * device. queue.c and filters.c have the rest.
 */
#include "device.h"

#include <errno.h>
#include <linux/if_packet.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <unistd.h>

#include <rte_dev.h>
#include <rte_eal.h>
#include <rte_errno.h>
#include <rte_lcore.h>
#include <rte_memory.h>
#ifdef RTE_LIB_TIMER
#include <rte_timer.h>
#endif

#define RSS_TYPES (RTE_ETH_RSS_NONFRAG_IPV4_TCP | RTE_ETH_RSS_NONFRAG_IPV6_TCP)
#define JOINING (RTE_ETH_RX_OFFLOAD_TCP_LRO | RTE_ETH_RX_OFFLOAD_SCATTER)
/* Buffers of a joined frame, if the driver takes a limit. mlx5 sets this many aside for each frame, also a short one. */
#define JOINED_BUFFERS_MAX 8U

const char *pd_driver_folder(void)
{
	return RTE_EAL_PMD_PATH;
}

bool pd_unpacks_firmware(void)
{
#ifdef RTE_HAS_LIBARCHIVE
	return true;
#else
	return false;
#endif
}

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
	struct packet_mreq request = {.mr_ifindex = (int)if_nametoindex(interface), .mr_type = PACKET_MR_ALLMULTI};

	device->interface_index = request.mr_ifindex;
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
	snprintf(device->name, sizeof(device->name), "%s", name);
	int result = interface == NULL ? 0 : open_interface(device, interface);
	if (result == 0) {
		result = find_port(device, name, arguments);
	}
	if (result != 0) {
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
		.joining = (info->rx_offload_capa & JOINING) == JOINING,
	};
	memcpy(abilities->mac, &device->mac, sizeof(abilities->mac));
	*opened = device;
	return 0;
}

const char *pd_driver_name(const struct pd_device *device)
{
	return device->info.driver_name ?: "";
}

static int configure(struct pd_device *device, const struct pd_setup *setup)
{
	const struct rte_eth_dev_info *info = &device->info;
	struct rte_eth_conf config = {0};
	uint64_t wanted = RTE_ETH_TX_OFFLOAD_MULTI_SEGS;

	wanted |= setup->checksum ? RTE_ETH_TX_OFFLOAD_TCP_CKSUM : 0;
	wanted |= setup->segmentation ? RTE_ETH_TX_OFFLOAD_TCP_TSO | RTE_ETH_TX_OFFLOAD_IPV4_CKSUM : 0;
	config.txmode.offloads = wanted & info->tx_offload_capa;
	/* VLAN tags stay in the frames, and one buffer holds a whole frame of the wire. */
	config.rxmode.offloads = RTE_ETH_RX_OFFLOAD_TCP_CKSUM & info->rx_offload_capa;
	config.rxmode.mtu = setup->mtu;
	if (setup->joining) {
		config.rxmode.offloads |= JOINING;
		config.rxmode.max_lro_pkt_size = RTE_MIN(info->max_lro_pkt_size, JOINED_BUFFERS_MAX * setup->buffer_bytes);
	}
	config.intr_conf.rmv = (*info->dev_flags & RTE_ETH_DEV_INTR_RMV) != 0;
	device->rss_types = setup->queues > 1 ? info->flow_type_rss_offloads & RSS_TYPES : 0;
	if (device->rss_types != 0) {
		config.rxmode.mq_mode = RTE_ETH_MQ_RX_RSS;
		config.rx_adv_conf.rss_conf.rss_hf = device->rss_types;
	}
	int result = rte_eth_dev_configure(device->port, setup->queues, setup->queues, &config);
	return result == 0 && setup->needs_mtu_call ? rte_eth_dev_set_mtu(device->port, setup->mtu) : result;
}

/* An interface of the kernel keeps its own address, and takes frames for this one too until the process ends. */
static int set_mac(struct pd_device *device, const uint8_t *mac)
{
	struct packet_mreq request = {
		.mr_ifindex = device->interface_index,
		.mr_type = PACKET_MR_UNICAST,
		.mr_alen = RTE_ETHER_ADDR_LEN,
	};

	if (memcmp(&device->mac, mac, RTE_ETHER_ADDR_LEN) == 0) {
		return 0;
	}
	memcpy(&device->mac, mac, RTE_ETHER_ADDR_LEN);
	if (device->socket < 0) {
		return rte_eth_dev_default_mac_addr_set(device->port, &device->mac) == 0 ? 0 : -EADDRNOTAVAIL;
	}
	memcpy(request.mr_address, mac, RTE_ETHER_ADDR_LEN);
	int result = setsockopt(device->socket, SOL_PACKET, PACKET_ADD_MEMBERSHIP, &request, sizeof(request));
	return result == 0 ? 0 : -errno;
}

static int on_driver_event(uint16_t port, enum rte_eth_event_type event, void *context, void *details)
{
	struct pd_device *device = context;

	device->event = event == RTE_ETH_EVENT_INTR_RMV ? PD_EVENT_REMOVAL : PD_EVENT_RESET;
	return 0;
}

/* vfio-pci asks for the card when it is unplugged or unbound, and then waits until the process ends. */
static void on_bus_event(const char *name, enum rte_dev_event_type event, void *context)
{
	struct pd_device *device = context;

	if (event == RTE_DEV_EVENT_REMOVE) {
		device->event = PD_EVENT_REMOVAL;
	}
}

static int listen_for_events(struct pd_device *device)
{
	/* A driver that recovers by itself frees and fills the rings on its own thread. So that counts as a reset. */
	static const enum rte_eth_event_type events[] = {RTE_ETH_EVENT_INTR_RESET, RTE_ETH_EVENT_INTR_RMV,
							 RTE_ETH_EVENT_ERR_RECOVERING, RTE_ETH_EVENT_RECOVERY_FAILED};

	int result = rte_dev_event_callback_register(device->name, on_bus_event, device);
	for (size_t index = 0; result == 0 && index < RTE_DIM(events); index++) {
		result = rte_eth_dev_callback_register(device->port, events[index], on_driver_event, device);
	}
	return result;
}

int pd_start(struct pd_device *device, const struct pd_setup *setup, struct pd_queue **queues, const char **step)
{
	*step = "set the MTU, the queues and the offloads";
	int result = configure(device, setup);
	if (result == 0) {
		*step = "set the MAC address of the bond";
		result = set_mac(device, setup->mac);
	}
	/* Not earlier, because a driver may reset its card to configure it. */
	if (result == 0) {
		*step = "listen for a reset";
		result = listen_for_events(device);
	}
	for (uint16_t index = 0; result == 0 && index < setup->queues; index++) {
		*step = "allocate the buffers of a queue";
		queues[index] = pd_create_queue(device, setup, index);
		if (queues[index] == NULL) {
			return -ENOMEM;
		}
		*step = "set up a queue";
		result = pd_set_up_rings(queues[index], setup);
	}
	if (result != 0) {
		return result;
	}
	*step = "start the device";
	return rte_eth_dev_start(device->port);
}

uint8_t pd_event(const struct pd_device *device)
{
	return device->event;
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

bool pd_is_removed(const struct pd_device *device)
{
	struct ifreq answer = {.ifr_ifindex = device->interface_index};

	if (device->socket >= 0) {
		return ioctl(device->socket, SIOCGIFNAME, &answer) != 0 && errno == ENODEV;
	}
	return rte_eth_dev_is_removed(device->port);
}

int pd_missed(const struct pd_device *device, uint64_t *frames)
{
	struct rte_eth_stats stats = {0};

	int result = rte_eth_stats_get(device->port, &stats);
	*frames = stats.imissed;
	return result;
}

bool pd_has_counted(const struct pd_device *device, const char *const *words, uint32_t count)
{
	int length = rte_eth_xstats_get_names(device->port, NULL, 0);
	if (length <= 0) {
		return false;
	}
	struct rte_eth_xstat_name *names = calloc(length, sizeof(*names));
	struct rte_eth_xstat *counters = calloc(length, sizeof(*counters));
	bool is_read = names != NULL && counters != NULL &&
		       rte_eth_xstats_get_names(device->port, names, length) == length &&
		       rte_eth_xstats_get(device->port, counters, length) == length;
	bool has_counted = false;
	for (int index = 0; is_read && index < length; index++) {
		for (uint32_t word = 0; counters[index].value > 0 && word < count; word++) {
			has_counted |= strstr(names[index].name, words[word]) != NULL;
		}
	}
	free(names);
	free(counters);
	return has_counted;
}

/* A DPDK without the library for timers has no driver that needs it. */
int pd_start_timers(void)
{
#ifdef RTE_LIB_TIMER
	int result = rte_timer_subsystem_init();
	return result == -EALREADY ? 0 : result;
#else
	return -ENOTSUP;
#endif
}

void pd_run_timers(void)
{
#ifdef RTE_LIB_TIMER
	rte_timer_manage();
#endif
}

bool pd_has_hugepages(void)
{
	return rte_eal_has_hugepages();
}

int pd_physical_address(size_t address, uint64_t *physical)
{
	*physical = rte_mem_virt2phy((const void *)address);
	return *physical == RTE_BAD_PHYS_ADDR ? -EACCES : 0;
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
