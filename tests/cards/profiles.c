/*
 * The limits and habits of each driver. A comment names the file under drivers/net of DPDK and the function from which
 * the lines below it come. "Chosen" marks a value that the driver learns from its device.
 */
#include "card.h"

#include <rte_net.h>

#define CHAINS_AND_TCP (RTE_ETH_TX_OFFLOAD_MULTI_SEGS | RTE_ETH_TX_OFFLOAD_TCP_CKSUM | RTE_ETH_TX_OFFLOAD_TCP_TSO)
#define SEND_OFFLOADS (CHAINS_AND_TCP | RTE_ETH_TX_OFFLOAD_IPV4_CKSUM)
#define RECEIVE_OFFLOADS (RTE_ETH_RX_OFFLOAD_CHECKSUM | RTE_ETH_RX_OFFLOAD_SCATTER | RTE_ETH_RX_OFFLOAD_RSS_HASH)

enum { INTEL_FRAME_BUFFERS = 8, INTEL_FRAME_MIN = 17, INTEL_DESCRIPTOR_BYTES = 16383, ENA_BUFFERS = 17 };

static const struct profile bnxt = {
	.name = "bnxt",
	/* 22.11 bnxt/bnxt_ethdev.c, bnxt_dev_info_get_op. The limits of chains are the defaults of ethdev. */
	.info.driver_name = "net_bnxt",
	.info.max_mtu = 9574,
	.info.tx_offload_capa = SEND_OFFLOADS,
	.info.rx_offload_capa = RECEIVE_OFFLOADS | RTE_ETH_RX_OFFLOAD_TCP_LRO,
	.info.tx_desc_lim = {.nb_max = 4096, .nb_seg_max = UINT16_MAX, .nb_mtu_seg_max = UINT16_MAX},
	.info.default_txconf = {.tx_free_thresh = 32, .tx_rs_thresh = 32},
	.info.hash_key_size = 40,
	.info.reta_size = 128,
	/* 22.11 bnxt/bnxt_txr.c, bnxt_start_xmit. 26.03 drops a longer frame and counts it as sent. */
	.context_flags = RTE_MBUF_F_TX_TCP_CKSUM | RTE_MBUF_F_TX_TCP_SEG,
	.frame_descriptors_max = 32,
	/* 22.11 bnxt/bnxt_txr.c, bnxt_handle_tx_cp. bnxt_tx_queue_setup_op ignores `tx_free_thresh`. */
	.freeing = FREES_ABOVE_BATCH,
	.batch = 64,
	/* 22.11 bnxt/bnxt_rxr.c, bnxt_init_one_rx_ring. */
	.aggregation_factor = 4,
	/* 22.11 bnxt/bnxt_ethdev.c, bnxt_dev_set_mc_addr_list_op. */
	.multicast = MULTICAST_LIST,
	/* 22.11 bnxt/bnxt_cpr.c, bnxt_handle_async_event, and bnxt/bnxt_ethdev.c, bnxt_dev_cleanup. */
	.reset_sign = RESET_RECOVERING,
	.device_flags = RTE_ETH_DEV_INTR_LSC | RTE_ETH_DEV_INTR_RMV,
	/* 26.03 bnxt/bnxt_ethdev.c, bnxt_link_update_op, and bnxt/bnxt_stats.c, bnxt_stats_get_op. */
	.link_asks_firmware = true,
	.statistics_ask_firmware = true,
};

static const struct profile mlx5 = {
	.name = "mlx5",
	/*
	 * 22.11 mlx5/mlx5_ethdev.c, mlx5_dev_infos_get and mlx5_set_txlimit_params. Chosen: the MTU and the ring.
	 * mlx5_dev_configure_rss_reta fits the RSS table to the queues.
	 */
	.info.driver_name = "mlx5_pci",
	.info.max_mtu = 9978,
	.info.max_lro_pkt_size = 65280,
	.info.tx_offload_capa = SEND_OFFLOADS,
	.info.rx_offload_capa = RECEIVE_OFFLOADS | RTE_ETH_RX_OFFLOAD_TCP_LRO,
	.info.tx_desc_lim = {.nb_max = 4096, .nb_seg_max = 40, .nb_mtu_seg_max = 40},
	.info.hash_key_size = 40,
	/* 22.11 mlx5/mlx5_tx.h, mlx5_tx_request_completion and mlx5_tx_burst_tmpl. */
	.freeing = FREES_REPORTED,
	.batch = 32,
	/* 22.11 ../common/mlx5/mlx5_common.c, mlx5_common_dev_dma_map, and mlx5_common_mr.c, mlx5_mr_mb2mr_bh. */
	.keeps_kernel_driver = true,
	/* 22.11 mlx5/mlx5_rxq.c, mlx5_rxq_new. */
	.has_fixed_chains = true,
	/* 22.11 mlx5/mlx5_rss.c, mlx5_rss_hash_update. */
	.defers_key = true,
	/* 22.11 mlx5/mlx5_mac.c, mlx5_set_mc_addr_list. */
	.multicast = MULTICAST_LIST,
	/* 22.11 mlx5/linux/mlx5_ethdev_os.c, mlx5_dev_interrupt_device_fatal and mlx5_link_update. */
	.reset_sign = RESET_FATAL,
	.device_flags = RTE_ETH_DEV_INTR_LSC | RTE_ETH_DEV_INTR_RMV,
	.link_asks_firmware = true,
};

static int prepare_intel(struct rte_mbuf *frame, bool takes_segment_size)
{
	bool is_cut = frame->ol_flags & RTE_MBUF_F_TX_TCP_SEG;
	bool fits = is_cut ? takes_segment_size : frame->nb_segs <= INTEL_FRAME_BUFFERS;

	return fits && frame->pkt_len >= INTEL_FRAME_MIN ? -rte_net_intel_cksum_prepare(frame) : EINVAL;
}

/* 22.11 ice/ice_rxtx.c, ice_prep_pkts. */
static int prepare_ice(struct rte_mbuf *frame)
{
	return prepare_intel(frame, frame->tso_segsz >= 64 && frame->tso_segsz <= 9728);
}

static const struct profile ice = {
	.name = "ice",
	/* 22.11 ice/ice_ethdev.c, ice_dev_info_get. Chosen: the RSS table. */
	.info.driver_name = "net_ice",
	.info.max_mtu = 9702,
	.info.tx_offload_capa = SEND_OFFLOADS,
	.info.rx_offload_capa = RECEIVE_OFFLOADS,
	.info.tx_desc_lim = {.nb_max = 4096, .nb_seg_max = 4096, .nb_mtu_seg_max = INTEL_FRAME_BUFFERS},
	.info.default_txconf = {.tx_free_thresh = 32, .tx_rs_thresh = 32},
	.info.hash_key_size = 52,
	.info.reta_size = 512,
	.prepare = prepare_ice,
	.adds_to_checksum = true,
	/* 26.03 intel/common/tx_scalar.h, ci_xmit_pkts. */
	.context_flags = RTE_MBUF_F_TX_TCP_SEG,
	.descriptor_bytes_max = INTEL_DESCRIPTOR_BYTES,
	.freeing = FREES_ON_WRAP,
	/* 22.11 ice/ice_rxtx.c, ice_tx_done_cleanup_full and ice_tx_queue_setup. */
	.has_done_cleanup = true,
	.cleanup_skips_oldest = true,
	.checks_thresholds = true,
	/* 22.11 ice/ice_ethdev.c: ice_eth_dev_ops, ice_interrupt_handler and ice_link_update. */
	.multicast = MULTICAST_ADDRESSES,
	.reset_sign = RESET_SILENT,
	.device_flags = RTE_ETH_DEV_INTR_LSC,
	.link_asks_firmware = true,
};

/* 22.11 iavf/iavf_rxtx.c, iavf_prep_pkts. */
static int prepare_iavf(struct rte_mbuf *frame)
{
	return prepare_intel(frame, frame->tso_segsz >= 256 && frame->tso_segsz <= 9668);
}

static const struct profile iavf = {
	.name = "iavf",
	/* 22.11 iavf/iavf_ethdev.c, iavf_dev_info_get. Chosen: the RSS key and table. */
	.info.driver_name = "net_iavf",
	.info.max_mtu = 9702,
	.info.tx_offload_capa = SEND_OFFLOADS,
	.info.rx_offload_capa = RECEIVE_OFFLOADS,
	.info.tx_desc_lim = {.nb_max = 4096, .nb_seg_max = 4096, .nb_mtu_seg_max = INTEL_FRAME_BUFFERS},
	.info.default_txconf = {.tx_free_thresh = 32, .tx_rs_thresh = 32},
	.info.hash_key_size = 52,
	.info.reta_size = 64,
	.prepare = prepare_iavf,
	.adds_to_checksum = true,
	/* 26.03 intel/common/tx_scalar.h, ci_xmit_pkts. */
	.context_flags = RTE_MBUF_F_TX_TCP_SEG,
	.descriptor_bytes_max = INTEL_DESCRIPTOR_BYTES,
	.freeing = FREES_ON_WRAP,
	/* 22.11 iavf/iavf_rxtx.c, iavf_tx_done_cleanup_full and check_tx_thresh. */
	.has_done_cleanup = true,
	.checks_thresholds = true,
	/* 22.11 iavf/iavf_vchnl.c, iavf_config_promisc, only asks the physical function. Chosen: that ignores it. */
	.multicast = MULTICAST_UNTRUSTED,
	/* 26.03 intel/iavf/iavf_vchnl.c, iavf_handle_pf_event_msg and iavf_query_stats. */
	.reset_sign = RESET_EVENT,
	.device_flags = RTE_ETH_DEV_INTR_LSC,
	.statistics_ask_firmware = true,
};

/* 22.11 ena/ena_ethdev.c, eth_ena_prep_pkts. Chosen: TSO and partial checksums for IPv4, and nothing for IPv6. */
static int prepare_ena(struct rte_mbuf *frame)
{
	if (frame->ol_flags == 0) {
		return 0;
	}
	if (frame->nb_segs >= ENA_BUFFERS) {
		return EINVAL;
	}
	return frame->ol_flags & RTE_MBUF_F_TX_IPV6 ? ENOTSUP : -rte_net_intel_cksum_prepare(frame);
}

static const struct profile ena = {
	.name = "ena",
	/* 22.11 ena/ena_ethdev.c, ena_infos_get. Chosen: the MTU and the ring. */
	.info.driver_name = "net_ena",
	.info.max_mtu = 9216,
	.info.tx_offload_capa = SEND_OFFLOADS,
	.info.rx_offload_capa = RECEIVE_OFFLOADS,
	.info.tx_desc_lim = {.nb_max = 512, .nb_seg_max = ENA_BUFFERS, .nb_mtu_seg_max = ENA_BUFFERS},
	.info.hash_key_size = 40,
	.info.reta_size = 128,
	.prepare = prepare_ena,
	.adds_to_checksum = true,
	/* 22.11 ena/ena_ethdev.c, eth_ena_xmit_pkts and ena_tx_cleanup. */
	.freeing = FREES_BELOW_THRESHOLD,
	.has_done_cleanup = true,
	/* 26.03 ena/ena_ethdev.c: only ena_mtu_set tells the device. Chosen: the device starts with 1,500. */
	.needs_set_mtu = true,
	/* Chosen: the cloud assigns the MAC address, and the device takes no other. */
	.has_fixed_mac = true,
	/* 26.03 ena/ena_ethdev.c: ena_dev_ops, ena_start, ena_timer_wd_callback and ena_stats_get. */
	.multicast = MULTICAST_UNFILTERED,
	.reset_sign = RESET_WATCHDOG,
	.device_flags = RTE_ETH_DEV_INTR_LSC,
	.statistics_ask_firmware = true,
};

/* Chosen: the queue format GQI-QPL. The driver of 22.11 has no calls for RSS. */
static const struct profile gve = {
	.name = "gve",
	/* 26.03 gve/gve_ethdev.c, gve_dev_info_get. Chosen: the ring, and an MTU that all tests can use. */
	.info.driver_name = "net_gve",
	.info.max_mtu = 9000,
	.info.tx_offload_capa = CHAINS_AND_TCP,
	.info.rx_offload_capa = RTE_ETH_RX_OFFLOAD_RSS_HASH,
	.info.tx_desc_lim = {.nb_max = 512, .nb_mtu_seg_max = 9},
	.info.default_txconf = {.tx_free_thresh = 32, .tx_rs_thresh = 32},
	.info.hash_key_size = 40,
	.info.reta_size = 128,
	/* 26.03 gve/gve_tx.c, gve_tx_fill_pkt_desc. */
	.adds_to_checksum = true,
	/* 26.03 gve/gve_tx.c, gve_tx_burst_qpl, which ignores what rte_pktmbuf_read returns. */
	.loses_lone_payload = true,
	.freeing = FREES_BELOW_THRESHOLD,
	/* 26.03 gve/gve_rx.c, gve_rx_queue_setup and gve_rx_burst. The driver makes chains unasked. */
	.receive_bytes_max = 4096,
	/* 26.03 gve/gve_ethdev.c: only gve_dev_mtu_set tells the device. Chosen: the device starts with 1,500. */
	.needs_set_mtu = true,
	/* Chosen: the cloud assigns the MAC address, and the device takes no other. */
	.has_fixed_mac = true,
	/* 26.03 gve/gve_ethdev.c, gve_rss_hash_conf_get, gve_rss_reta_query and gve_rss_reta_update. */
	.hides_first_key = true,
	/* 26.03 gve/gve_ethdev.c, gve_eth_dev_ops and gve_link_update. The driver raises no event. */
	.multicast = MULTICAST_UNFILTERED,
	.reset_sign = RESET_SILENT,
	.is_link_always_up = true,
	.link_asks_firmware = true,
};

const struct profile *find_profile(const char *name)
{
	static const struct profile *const all[] = {&bnxt, &mlx5, &ice, &iavf, &ena, &gve, NULL};

	for (const struct profile *const *profile = all; *profile != NULL; profile++) {
		if (strcmp((*profile)->name, name) == 0) {
			return *profile;
		}
	}
	violation("no profile has this name");
}
