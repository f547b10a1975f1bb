/* The faults that a test orders, and how an application learns of them: events, the link and the statistics. */
#include "card.h"

#include <fcntl.h>
#include <sys/ioctl.h>
#include <unistd.h>

enum {
	POLL_MICROS = 5000,
	COUNTERS = 2,
	/* ENA's own timer fires once a second, and allows three seconds without a keep-alive message. */
	WATCHDOG_HZ = 20,
	/* A data core that waits for the asking thread would hang its test. This ends it after two minutes. */
	HELD_POLLS_MAX = 24000,
};

struct device_listener {
	/* NULL stands for all devices. */
	char *address;
	rte_dev_event_cb_fn call;
	void *context;
};

_Thread_local bool is_data_core;

static struct device_listener device_listeners[CARDS_MAX];
static atomic_int device_listener_count;

int rte_eth_dev_callback_register(uint16_t port, enum rte_eth_event_type event, rte_eth_dev_cb_fn call, void *context)
{
	card_of(port)->listeners[event] = (struct listener){call, context};
	return 0;
}

int rte_dev_event_callback_register(const char *address, rte_dev_event_cb_fn call, void *context)
{
	if (device_listener_count == CARDS_MAX) {
		return -ENOMEM;
	}
	char *copy = address == NULL ? NULL : strdup(address);
	device_listeners[device_listener_count] = (struct device_listener){copy, call, context};
	device_listener_count++;
	return 0;
}

static void raise_event(const struct card *card, enum rte_eth_event_type event)
{
	const struct listener *listener = &card->listeners[event];

	if (listener->call != NULL) {
		listener->call(card->port, event, listener->context, NULL);
	}
}

static void on_watchdog(struct rte_timer *timer, void *context)
{
	const struct card *card = context;

	if (card->is_dead) {
		rte_timer_stop(timer);
		raise_event(card, RTE_ETH_EVENT_INTR_RESET);
	}
}

void start_watchdog(struct card *card)
{
	uint64_t period = rte_get_timer_hz() / WATCHDOG_HZ;

	rte_timer_subsystem_init();
	rte_timer_init(&card->watchdog);
	rte_timer_reset(&card->watchdog, period, PERIODICAL, rte_lcore_id(), on_watchdog, card);
}

static void discard_send_rings(struct card *card)
{
	pthread_mutex_lock(&card->lock);
	for (int queue = 0; queue < card->queues; queue++) {
		discard_send_ring(card->send_rings[queue]);
	}
	pthread_mutex_unlock(&card->lock);
}

/* 22.11 ena/ena_ethdev.c, eth_ena_recv_pkts, and bnxt/bnxt_cpr.c, bnxt_handle_vf_cfg_change. */
static void reset_unreported(struct card *card)
{
	if (card->profile->reset_sign == RESET_WATCHDOG) {
		card->bad_request_ids++;
	} else {
		card->is_dead = true;
		discard_send_rings(card);
	}
}

static void reset_card(struct card *card)
{
	enum reset_sign sign = card->profile->reset_sign;

	card->is_dead = true;
	if (sign == RESET_EVENT) {
		raise_event(card, RTE_ETH_EVENT_INTR_RESET);
	} else if (sign == RESET_FATAL && card->config.intr_conf.rmv) {
		raise_event(card, RTE_ETH_EVENT_INTR_RMV);
	} else if (sign == RESET_RECOVERING) {
		raise_event(card, RTE_ETH_EVENT_ERR_RECOVERING);
		discard_send_rings(card);
	}
}

/* vfio-pci asks for its device back, which pci_hot_unplug_handler of DPDK 22.11 turns into an event of the EAL. */
static void remove_card(struct card *card)
{
	if (card->profile->keeps_kernel_driver) {
		reset_card(card);
		return;
	}
	for (int index = 0; index < device_listener_count; index++) {
		const struct device_listener *listener = &device_listeners[index];
		if (listener->address == NULL || strcmp(listener->address, card->address) == 0) {
			listener->call(card->address, RTE_DEV_EVENT_REMOVE, listener->context);
		}
	}
	card->is_dead = true;
}

static void obey(struct card *card, const char *order)
{
	if (strcmp(order, "Stall") == 0) {
		card->is_stalled = true;
	} else if (strcmp(order, "Reset") == 0) {
		reset_card(card);
	} else if (strcmp(order, "UnreportedReset") == 0) {
		reset_unreported(card);
	} else if (strcmp(order, "Remove") == 0) {
		remove_card(card);
	} else if (strcmp(order, "HoldFirmware") == 0) {
		card->is_firmware_held = true;
	} else if (strcmp(order, "ReleaseFirmware") == 0) {
		card->is_firmware_held = false;
	} else {
		violation("the order is unknown");
	}
}

/* This thread stands in for DPDK's interrupt thread. */
void *serve_orders(void *context)
{
	struct card *card = context;
	char order[32];

	for (;;) {
		if (read_word(card, "order", order, sizeof(order))) {
			obey(card, order);
			unlinkat(card->folder, "order", 0);
		}
		usleep(POLL_MICROS);
	}
}

static void ask_firmware(const struct card *card)
{
	if (!card->is_firmware_held) {
		return;
	}
	if (is_data_core) {
		violation("a thread that polls a queue waits for the firmware");
	}
	close(openat(card->folder, "asked", O_CREAT | O_WRONLY | O_CLOEXEC, S_IRUSR | S_IWUSR));
	for (int polls = 0; card->is_firmware_held; polls++) {
		if (polls == HELD_POLLS_MAX) {
			violation("the test makes no progress while the firmware is held");
		}
		usleep(POLL_MICROS);
	}
}

bool is_wire_up(const struct card *card)
{
	struct ifreq answer = card->interface;

	return ioctl(card->socket, SIOCGIFFLAGS, &answer) == 0 && (answer.ifr_flags & IFF_UP);
}

int rte_eth_link_get_nowait(uint16_t port, struct rte_eth_link *link)
{
	const struct card *card = card_of(port);

	if (card->profile->link_asks_firmware && !card->config.intr_conf.lsc) {
		ask_firmware(card);
	}
	bool is_up = card->profile->is_link_always_up || (!card->is_dead && is_wire_up(card));
	*link = (struct rte_eth_link){.link_speed = RTE_ETH_SPEED_NUM_25G, .link_status = is_up};
	return 0;
}

int rte_eth_stats_get(uint16_t port, struct rte_eth_stats *statistics)
{
	const struct card *card = card_of(port);

	*statistics = (struct rte_eth_stats){.imissed = card->missed};
	if (!card->profile->statistics_ask_firmware) {
		return 0;
	}
	ask_firmware(card);
	return card->is_dead ? -EIO : 0;
}

/* Two of the counters of 22.11 ena/ena_ethdev.c, ena_xstats_get_names. */
int rte_eth_xstats_get_names(uint16_t port, struct rte_eth_xstat_name *names, unsigned int room)
{
	card_of(port);
	if (room >= COUNTERS) {
		names[0] = (struct rte_eth_xstat_name){"dev_start"};
		names[1] = (struct rte_eth_xstat_name){"rx_q0_bad_req_id"};
	}
	return COUNTERS;
}

int rte_eth_xstats_get(uint16_t port, struct rte_eth_xstat *counters, unsigned int room)
{
	if (room >= COUNTERS) {
		counters[0] = (struct rte_eth_xstat){.id = 0, .value = 1};
		counters[1] = (struct rte_eth_xstat){.id = 1, .value = card_of(port)->bad_request_ids};
	}
	return COUNTERS;
}

int rte_eth_dev_is_removed(uint16_t port)
{
	const struct card *card = card_of(port);

	return card->is_dead && card->profile->reset_sign == RESET_FATAL;
}
