/* Which frames a card takes, and to which queue it gives them: multicast groups and receive side scaling (RSS). */
#include "card.h"

#include <rte_ip.h>

bool is_addressed(const struct card *card, const struct arrival *frame)
{
	const struct rte_ether_addr *to = (const struct rte_ether_addr *)frame->bytes;

	if (!rte_is_multicast_ether_addr(to)) {
		return rte_is_same_ether_addr(to, &card->mac);
	}
	for (int index = 0; index < card->group_count; index++) {
		if (rte_is_same_ether_addr(to, &card->groups[index])) {
			return true;
		}
	}
	return rte_is_broadcast_ether_addr(to) || card->takes_all_multicast ||
	       card->profile->multicast == MULTICAST_UNFILTERED;
}

int rte_eth_allmulticast_enable(uint16_t port)
{
	struct card *card = card_of(port);

	pthread_mutex_lock(&card->lock);
	card->takes_all_multicast = card->profile->multicast != MULTICAST_UNTRUSTED;
	pthread_mutex_unlock(&card->lock);
	return card->profile->multicast == MULTICAST_UNFILTERED ? -ENOTSUP : 0;
}

/* The list replaces all-multicast, as with bnxt. */
int rte_eth_dev_set_mc_addr_list(uint16_t port, struct rte_ether_addr *groups, uint32_t count)
{
	struct card *card = card_of(port);

	if (card->profile->multicast == MULTICAST_UNFILTERED || card->profile->multicast == MULTICAST_ADDRESSES) {
		return -ENOTSUP;
	}
	if (count > GROUPS_MAX) {
		return -ENOSPC;
	}
	pthread_mutex_lock(&card->lock);
	for (uint32_t index = 0; index < count; index++) {
		card->groups[index] = groups[index];
	}
	card->group_count = (int)count;
	card->takes_all_multicast = false;
	card->key = card->told_key;
	pthread_mutex_unlock(&card->lock);
	return 0;
}

int rte_eth_dev_mac_addr_add(uint16_t port, struct rte_ether_addr *group, uint32_t pool __rte_unused)
{
	struct card *card = card_of(port);

	if (card->profile->multicast == MULTICAST_UNFILTERED) {
		return -ENOTSUP;
	}
	if (card->group_count == GROUPS_MAX) {
		return -ENOSPC;
	}
	pthread_mutex_lock(&card->lock);
	card->groups[card->group_count++] = *group;
	pthread_mutex_unlock(&card->lock);
	return 0;
}

static bool uses_rss(const struct card *card)
{
	return card->config.rxmode.mq_mode & RTE_ETH_MQ_RX_RSS_FLAG;
}

void configure_rss(struct card *card)
{
	const struct profile *profile = card->profile;
	const struct rte_eth_rss_conf *wish = &card->config.rx_adv_conf.rss_conf;
	unsigned int seed = 1 + card->port;

	for (int index = 0; index < KEY_MAX; index++) {
		card->key.bytes[index] = rand_r(&seed);
	}
	if (wish->rss_key != NULL && !profile->hides_first_key) {
		mempcpy(card->key.bytes, wish->rss_key, wish->rss_key_len);
	}
	card->told_key = card->key;
	card->has_told_key = !profile->hides_first_key;
	card->table_len = profile->info.reta_size ?: rte_is_power_of_2(card->queues) ? card->queues : TABLE_MAX;
	for (int entry = 0; entry < card->table_len; entry++) {
		card->table[entry] = entry % card->queues;
	}
}

static bool bit_at(const uint8_t *bytes, int bit)
{
	return bytes[bit / CHAR_BIT] & (0x80 >> bit % CHAR_BIT);
}

static uint32_t toeplitz(const uint8_t *key, const uint8_t *input, int len)
{
	uint32_t window = (uint32_t)key[0] << 24 | key[1] << 16 | key[2] << 8 | key[3];
	uint32_t hash = 0;

	for (int bit = 0; bit < len * CHAR_BIT; bit++) {
		hash ^= bit_at(input, bit) ? window : 0;
		window = window << 1 | bit_at(key + sizeof(window), bit);
	}
	return hash;
}

int queue_of(const struct card *card, const struct arrival *frame)
{
	uint64_t type = frame->is_ipv6 ? RTE_ETH_RSS_NONFRAG_IPV6_TCP : RTE_ETH_RSS_NONFRAG_IPV4_TCP;
	int address_bytes = frame->is_ipv6 ? 32 : 8;
	int port_bytes = 4;

	if (frame->tcp_at == 0 || !uses_rss(card) || !(card->config.rx_adv_conf.rss_conf.rss_hf & type)) {
		return 0;
	}
	/* The kernel sends no IP options, so the addresses lie right before the ports. */
	const uint8_t *input = frame->bytes + frame->tcp_at - address_bytes;
	return card->table[toeplitz(card->key.bytes, input, address_bytes + port_bytes) % card->table_len];
}

int rte_eth_dev_rss_hash_conf_get(uint16_t port, struct rte_eth_rss_conf *config)
{
	const struct card *card = card_of(port);
	uint8_t len = card->profile->info.hash_key_size;

	if (config->rss_key != NULL) {
		if (config->rss_key_len < len) {
			return -EINVAL;
		}
		if (!card->has_told_key) {
			config->rss_key_len = 0;
			config->rss_hf = 0;
			return -ENOTSUP;
		}
		mempcpy(config->rss_key, card->told_key.bytes, len);
	}
	config->rss_hf = card->config.rx_adv_conf.rss_conf.rss_hf;
	return 0;
}

int rte_eth_dev_rss_hash_update(uint16_t port, struct rte_eth_rss_conf *config)
{
	struct card *card = card_of(port);

	if (!uses_rss(card)) {
		return -ENOTSUP;
	}
	if (config->rss_key == NULL || config->rss_key_len != card->profile->info.hash_key_size) {
		return -EINVAL;
	}
	pthread_mutex_lock(&card->lock);
	mempcpy(card->told_key.bytes, config->rss_key, config->rss_key_len);
	card->has_told_key = true;
	card->config.rx_adv_conf.rss_conf.rss_hf = config->rss_hf;
	if (!card->profile->defers_key) {
		card->key = card->told_key;
	}
	pthread_mutex_unlock(&card->lock);
	return 0;
}

static int check_table_call(const struct card *card, uint16_t len)
{
	if (!card->has_told_key) {
		return -ENOTSUP;
	}
	return len != card->table_len || card->is_dead ? -EINVAL : 0;
}

/* Returns NULL if the caller's mask leaves the entry out. */
static uint16_t *chosen_entry(struct rte_eth_rss_reta_entry64 *groups, int entry)
{
	struct rte_eth_rss_reta_entry64 *group = &groups[entry / RTE_ETH_RETA_GROUP_SIZE];
	int index = entry % RTE_ETH_RETA_GROUP_SIZE;

	return group->mask >> index & 1 ? &group->reta[index] : NULL;
}

int rte_eth_dev_rss_reta_query(uint16_t port, struct rte_eth_rss_reta_entry64 *groups, uint16_t len)
{
	const struct card *card = card_of(port);
	int result = check_table_call(card, len);

	for (int entry = 0; result == 0 && entry < len; entry++) {
		uint16_t *queue = chosen_entry(groups, entry);
		if (queue != NULL) {
			*queue = card->table[entry];
		}
	}
	return result;
}

int rte_eth_dev_rss_reta_update(uint16_t port, struct rte_eth_rss_reta_entry64 *groups, uint16_t len)
{
	struct card *card = card_of(port);
	int result = uses_rss(card) ? check_table_call(card, len) : -ENOTSUP;

	pthread_mutex_lock(&card->lock);
	for (int entry = 0; result == 0 && entry < len; entry++) {
		const uint16_t *queue = chosen_entry(groups, entry);
		if (queue != NULL && *queue >= card->queues) {
			result = -EINVAL;
		} else if (queue != NULL) {
			card->table[entry] = *queue;
		}
	}
	if (result == 0) {
		card->key = card->told_key;
	}
	pthread_mutex_unlock(&card->lock);
	return result;
}
