/* What the files of the shim share. */
#pragma once

#include "pollux_dpdk.h"

#include <net/if.h>
#include <stdatomic.h>

#include <rte_ethdev.h>

struct pd_device {
	char name[RTE_ETH_NAME_MAX_LEN];
	uint16_t port;
	struct rte_eth_dev_info info;
	struct rte_ether_addr mac;
	/* What the card hashes. 0 without receive side scaling. */
	uint64_t rss_types;
	/* A packet socket that receives nothing, and the kernel's interface. -1 for a card. */
	int socket;
	char interface[IFNAMSIZ];
	int interface_index;
	/* A PD_EVENT. Threads of DPDK write it. */
	atomic_uchar event;
};

/* Returns NULL if there is no memory. */
struct pd_queue *pd_create_queue(struct pd_device *device, const struct pd_setup *setup, uint16_t index);
int pd_set_up_rings(const struct pd_queue *queue, const struct pd_setup *setup);
