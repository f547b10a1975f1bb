/* The calls that configure and start a card, with the checks of lib/ethdev/rte_ethdev.c and of the drivers. */
#include "card.h"

enum { RING_MIN = 64, ETHERNET_OVERHEAD = RTE_ETHER_HDR_LEN + RTE_ETHER_CRC_LEN };

int rte_eth_dev_info_get(uint16_t port, struct rte_eth_dev_info *info)
{
	struct card *card = card_of(port);

	*info = card->profile->info;
	info->device = (struct rte_device *)card;
	info->dev_flags = &card->profile->device_flags;
	info->min_mtu = RTE_ETHER_MIN_MTU;
	info->max_rx_pktlen = info->max_mtu + ETHERNET_OVERHEAD;
	info->max_rx_queues = QUEUES_MAX;
	info->max_tx_queues = QUEUES_MAX;
	info->nb_rx_queues = card->queues;
	info->nb_tx_queues = card->queues;
	info->rx_desc_lim.nb_max = RING_MAX;
	info->flow_type_rss_offloads = RTE_ETH_RSS_NONFRAG_IPV4_TCP | RTE_ETH_RSS_NONFRAG_IPV6_TCP;
	info->reta_size = card->is_started ? card->table_len : info->reta_size ?: TABLE_MAX;
	return 0;
}

int rte_eth_macaddr_get(uint16_t port, struct rte_ether_addr *mac)
{
	*mac = card_of(port)->mac;
	return 0;
}

int rte_eth_dev_default_mac_addr_set(uint16_t port, struct rte_ether_addr *mac)
{
	struct card *card = card_of(port);

	if (card->profile->has_fixed_mac) {
		return -ENOTSUP;
	}
	card->mac = *mac;
	return 0;
}

int rte_eth_dev_socket_id(uint16_t port __rte_unused)
{
	return SOCKET_ID_ANY;
}

static bool is_supported(const struct rte_eth_conf *config, const struct rte_eth_dev_info *info)
{
	const struct rte_eth_rss_conf *rss = &config->rx_adv_conf.rss_conf;
	uint32_t joined = config->rxmode.max_lro_pkt_size;
	bool takes_joined = joined <= info->max_lro_pkt_size || joined == config->rxmode.mtu + ETHERNET_OVERHEAD;

	return config->rxmode.mtu <= info->max_mtu &&
	       (config->rxmode.offloads & ~info->rx_offload_capa) == 0 &&
	       (config->txmode.offloads & ~info->tx_offload_capa) == 0 &&
	       (!(config->rxmode.offloads & RTE_ETH_RX_OFFLOAD_TCP_LRO) || takes_joined) &&
	       (rss->rss_hf & ~info->flow_type_rss_offloads) == 0 &&
	       (rss->rss_key == NULL || rss->rss_key_len == info->hash_key_size) &&
	       (!config->intr_conf.lsc || (*info->dev_flags & RTE_ETH_DEV_INTR_LSC)) &&
	       (!config->intr_conf.rmv || (*info->dev_flags & RTE_ETH_DEV_INTR_RMV));
}

int rte_eth_dev_configure(uint16_t port, uint16_t receiving, uint16_t sending, const struct rte_eth_conf *config)
{
	struct card *card = card_of(port);
	struct rte_eth_rxmode *mode = &card->config.rxmode;
	struct rte_eth_dev_info info;

	if (card->is_started) {
		return -EBUSY;
	}
	if (rte_eth_dev_info_get(port, &info) != 0 || !is_supported(config, &info) || receiving != sending ||
	    sending == 0 || sending > QUEUES_MAX) {
		return -EINVAL;
	}
	card->config = *config;
	card->queues = sending;
	mode->mtu = mode->mtu ?: RTE_ETHER_MTU;
	mode->max_lro_pkt_size = mode->max_lro_pkt_size ?: mode->mtu + ETHERNET_OVERHEAD;
	card->mtu = card->profile->needs_set_mtu ? RTE_ETHER_MTU : (int)mode->mtu;
	configure_rss(card);
	return 0;
}

int rte_eth_dev_set_mtu(uint16_t port, uint16_t mtu)
{
	struct card *card = card_of(port);

	if (card->queues == 0 || mtu < RTE_ETHER_MIN_MTU || mtu > card->profile->info.max_mtu) {
		return -EINVAL;
	}
	if (card->is_started) {
		return -EBUSY;
	}
	card->mtu = mtu;
	return 0;
}

int rte_eth_dev_adjust_nb_rx_tx_desc(uint16_t port, uint16_t *receiving, uint16_t *sending)
{
	*receiving = RTE_MIN(*receiving, RING_MAX);
	*sending = RTE_MIN(*sending, card_of(port)->profile->info.tx_desc_lim.nb_max);
	return 0;
}

static bool is_ring_len(uint16_t len, uint16_t most)
{
	return len >= RING_MIN && len <= most && rte_is_power_of_2(len);
}

int rte_eth_rx_queue_setup(uint16_t port, uint16_t queue, uint16_t len, unsigned int node __rte_unused,
			   const struct rte_eth_rxconf *config __rte_unused, struct rte_mempool *pool)
{
	struct card *card = card_of(port);

	if (queue >= card->queues || !is_ring_len(len, RING_MAX)) {
		return -EINVAL;
	}
	struct receive_ring *ring = calloc(1, sizeof(*ring));
	if (ring == NULL) {
		return -ENOMEM;
	}
	ring->card = card;
	ring->pool = pool;
	ring->len = len;
	card->receive_rings[queue] = ring;
	return 0;
}

static bool has_valid_thresholds(const struct send_ring *ring)
{
	return ring->report_threshold + ring->free_threshold <= ring->len && ring->free_threshold < ring->len - 3 &&
	       ring->report_threshold <= ring->free_threshold && rte_is_power_of_2(ring->report_threshold);
}

int rte_eth_tx_queue_setup(uint16_t port, uint16_t queue, uint16_t len, unsigned int node __rte_unused,
			   const struct rte_eth_txconf *config)
{
	struct card *card = card_of(port);
	const struct rte_eth_txconf *defaults = &card->profile->info.default_txconf;

	if (queue >= card->queues || !is_ring_len(len, card->profile->info.tx_desc_lim.nb_max)) {
		return -EINVAL;
	}
	struct send_ring *ring = calloc(1, sizeof(*ring));
	if (ring == NULL) {
		return -ENOMEM;
	}
	config = config ?: defaults;
	ring->card = card;
	ring->len = len;
	/* ENA announces no default, and derives one from the ring. */
	ring->free_threshold = config->tx_free_thresh ?: defaults->tx_free_thresh ?: len - len / 8;
	ring->report_threshold = config->tx_rs_thresh ?: defaults->tx_rs_thresh;
	if (card->profile->checks_thresholds && !has_valid_thresholds(ring)) {
		free(ring);
		return -EINVAL;
	}
	card->send_rings[queue] = ring;
	return 0;
}

int rte_eth_dev_start(uint16_t port)
{
	static void *no_callbacks[QUEUES_MAX];
	struct card *card = card_of(port);
	struct rte_eth_fp_ops *calls = &rte_eth_fp_ops[port];

	for (int queue = 0; queue < card->queues; queue++) {
		struct receive_ring *ring = card->receive_rings[queue];
		if (ring == NULL || card->send_rings[queue] == NULL) {
			return -EINVAL;
		}
		ring->partner = card->send_rings[queue];
		int result = fill_receive_ring(ring);
		if (result != 0) {
			return result;
		}
	}
	calls->rx_pkt_burst = receive_burst;
	calls->tx_pkt_prepare = prepare_burst;
	calls->tx_pkt_burst = send_burst;
	calls->rxq = (struct rte_ethdev_qdata){(void **)card->receive_rings, no_callbacks};
	calls->txq = (struct rte_ethdev_qdata){(void **)card->send_rings, no_callbacks};
	if (card->profile->reset_sign == RESET_WATCHDOG) {
		start_watchdog(card);
	}
	card->is_started = true;
	return 0;
}
