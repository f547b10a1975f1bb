/* The part of the shim that chooses which frames a card receives, and on which queue. */
#include "device.h"

#include <errno.h>
#include <string.h>

#define GROUP RTE_ETH_RETA_GROUP_SIZE

int pd_join_groups(const struct pd_device *device, const uint8_t *groups, uint32_t count)
{
	struct rte_ether_addr addresses[count];

	memcpy(addresses, groups, sizeof(addresses));
	int result = rte_eth_dev_set_mc_addr_list(device->port, addresses, count);
	if (result != -ENOTSUP) {
		return result;
	}
	/* ice, i40e and virtio have one list for all addresses. */
	result = 0;
	for (uint32_t index = 0; result == 0 && index < count; index++) {
		result = rte_eth_dev_mac_addr_add(device->port, &addresses[index], 0);
	}
	return result;
}

int pd_receive_all_multicast(const struct pd_device *device)
{
	return rte_eth_allmulticast_enable(device->port);
}

int pd_read_rss_key(const struct pd_device *device, uint8_t key[PD_KEY_MAX])
{
	struct rte_eth_rss_conf config = {.rss_key = key, .rss_key_len = device->info.hash_key_size};

	if (device->rss_types == 0) {
		return -ENOTSUP;
	}
	return rte_eth_dev_rss_hash_conf_get(device->port, &config) == 0 ? device->info.hash_key_size : -EIO;
}

int pd_write_rss_key(const struct pd_device *device, const uint8_t key[PD_KEY_MAX])
{
	struct rte_eth_rss_conf config = {
		.rss_key = (uint8_t *)key,
		.rss_key_len = device->info.hash_key_size,
		.rss_hf = device->rss_types,
	};

	if (device->rss_types == 0) {
		return -ENOTSUP;
	}
	return rte_eth_dev_rss_hash_update(device->port, &config) == 0 ? device->info.hash_key_size : -EIO;
}

/* The length may depend on the number of queues, so it is known only after the start. 0 if there is no usable table. */
static uint16_t table_length(const struct pd_device *device)
{
	struct rte_eth_dev_info info;

	return rte_eth_dev_info_get(device->port, &info) == 0 && info.reta_size <= PD_TABLE_MAX ? info.reta_size : 0;
}

int pd_read_rss_table(const struct pd_device *device, uint16_t table[PD_TABLE_MAX])
{
	struct rte_eth_rss_reta_entry64 groups[PD_TABLE_MAX / GROUP];
	uint16_t length = table_length(device);

	memset(groups, 0xff, sizeof(groups));
	if (length == 0 || rte_eth_dev_rss_reta_query(device->port, groups, length) != 0) {
		return -EIO;
	}
	for (uint16_t entry = 0; entry < length; entry++) {
		table[entry] = groups[entry / GROUP].reta[entry % GROUP];
	}
	return length;
}

int pd_write_rss_table(const struct pd_device *device, const uint16_t table[PD_TABLE_MAX])
{
	struct rte_eth_rss_reta_entry64 groups[PD_TABLE_MAX / GROUP] = {0};
	uint16_t length = table_length(device);

	for (uint16_t entry = 0; entry < length; entry++) {
		groups[entry / GROUP].mask |= RTE_BIT64(entry % GROUP);
		groups[entry / GROUP].reta[entry % GROUP] = table[entry];
	}
	return length > 0 && rte_eth_dev_rss_reta_update(device->port, groups, length) == 0 ? length : -EIO;
}
