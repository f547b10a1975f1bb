/* Implements pollux_spdk.h with SPDK. Keep decisions out of this file: CI builds it only where SPDK is installed. */
#include "pollux_spdk.h"

#include <spdk/env.h>
#include <spdk/env_dpdk.h>
#include <spdk/log.h>
#include <spdk/nvme.h>
#include <stdatomic.h>

/* Time for the creation of a queue. SPDK's default over fabrics, 0.5 s, is too short for a busy target. */
#define QUEUE_TIMEOUT_S 10
/* Time for the TCP handshake. A host that is switched off sends no answer, and the kernel waits longer before each retry. */
#define HANDSHAKE_TIMEOUT_MS 500

/* A controller that takes longer to start is polled with pauses, so that a silent one leaves the CPU to the others. */
#define EAGER_START_MS 100
#define START_PAUSE_US 200
/* Most namespaces that are opened on one controller. A node has no more drives. */
#define NAMESPACES_MAX 32

enum health_state { HEALTH_IDLE, HEALTH_BUSY, HEALTH_ANSWERED };

/* Callbacks of the admin queue run on any thread that polls it, also on one that creates a queue pair. */
struct px_controller {
	struct spdk_nvme_ctrlr *ctrlr;
	/* The ids of the opened namespaces, and then zeroes. */
	atomic_uint namespaces[NAMESPACES_MAX];
	void *zeroes;
	atomic_int events;
	atomic_int health_state;
	struct spdk_nvme_health_information_page health;
};

struct px_queue {
	struct px_controller *controller;
	struct spdk_nvme_ns *ns;
	struct spdk_nvme_qpair *qpair;
	struct px_completion *completions;
	uint32_t completed;
	/* One for each tag. All point to this queue, and a callback finds its tag from the address. */
	struct px_queue *tags[];
};

static _Thread_local char message[1024];

static void on_log(int level, const char *file, int line, const char *function, const char *format, va_list arguments)
{
	if (level == SPDK_LOG_ERROR && message[0] == '\0') {
		vsnprintf(message, sizeof(message), format, arguments);
	}
}

static int result_of(int error)
{
	return error == 0 ? 0 : error == -ENOMEM ? PX_ERROR_FULL : PX_ERROR_FAILED;
}

int px_start(bool hugepages)
{
	struct spdk_nvme_transport_opts options;
	struct spdk_nvme_ctrlr_opts defaults;
	int error;

	spdk_log_open(on_log);
	spdk_nvme_transport_get_opts(&options, sizeof(options));
	options.tcp_connect_timeout_ms = HANDSHAKE_TIMEOUT_MS;
	if (spdk_nvme_transport_set_opts(&options, sizeof(options)) != 0) {
		return PX_ERROR_FAILED;
	}
	if ((error = spdk_env_dpdk_post_init(!hugepages)) != 0) {
		return result_of(error);
	}
	/* This starts the driver, which two threads must not do at once. It logs a harmless error without privileges. */
	spdk_nvme_ctrlr_get_default_ctrlr_opts(&defaults, sizeof(defaults));
	message[0] = '\0';
	return 0;
}

size_t px_take_message(uint8_t *text, size_t capacity)
{
	size_t length = strnlen(message, spdk_min(capacity, sizeof(message)));

	memcpy(text, message, length);
	message[0] = '\0';
	return length;
}

int px_register_memory(size_t address, size_t bytes)
{
	return result_of(spdk_mem_register((void *)address, bytes));
}

void px_unregister_memory(size_t address, size_t bytes)
{
	spdk_mem_unregister((void *)address, bytes);
}

static void on_event(void *context, const struct spdk_nvme_cpl *completion)
{
	struct px_controller *controller = context;
	union spdk_nvme_async_event_completion event = { .raw = completion->cdw0 };

	if (!spdk_nvme_cpl_is_error(completion) && event.bits.async_event_type == SPDK_NVME_ASYNC_EVENT_TYPE_SMART) {
		controller->events |= PX_EVENT_HEALTH;
	}
}

/* Returns the place of a namespace among the opened ones, or else the first free place, or else NAMESPACES_MAX. */
static uint32_t place_of(struct px_controller *controller, uint32_t namespace_id)
{
	uint32_t place = 0;

	while (place < NAMESPACES_MAX && controller->namespaces[place] != 0 &&
	       controller->namespaces[place] != namespace_id) {
		place++;
	}
	return place;
}

/* A namespace that was removed and added again looks like any other change. Without a list, all may have changed. */
static void on_namespaces_changed(void *context, const uint32_t *changed, uint32_t count)
{
	struct px_controller *controller = context;
	bool is_ours = changed == NULL;

	for (uint32_t i = 0; !is_ours && i < count; i++) {
		uint32_t place = place_of(controller, changed[i]);

		is_ours = place < NAMESPACES_MAX && controller->namespaces[place] == changed[i];
	}
	if (is_ours) {
		controller->events |= PX_EVENT_REMOVED;
	}
}

static void on_removal(void *context, struct spdk_nvme_ctrlr *ctrlr)
{
	((struct px_controller *)context)->events |= PX_EVENT_REMOVED;
}

/* SPDK passes the address of the options to the callback, so they come first. */
struct attempt {
	struct spdk_nvme_ctrlr_opts options;
	struct spdk_nvme_ctrlr *ctrlr;
};

static void on_attached(void *context, const struct spdk_nvme_transport_id *id, struct spdk_nvme_ctrlr *ctrlr,
			const struct spdk_nvme_ctrlr_opts *options)
{
	((struct attempt *)context)->ctrlr = ctrlr;
}

/* spdk_nvme_connect would wait for some answers for ever. SPDK uses an attempt only while its probe is polled. */
static int attach(const char *transport, struct attempt *attempt, uint32_t timeout_ms)
{
	uint64_t began = spdk_get_ticks();
	struct spdk_nvme_transport_id id = { 0 };
	struct spdk_nvme_probe_ctx *probe;

	if (spdk_nvme_transport_id_parse(&id, transport) != 0 ||
	    (probe = spdk_nvme_connect_async(&id, &attempt->options, on_attached)) == NULL) {
		return PX_ERROR_FAILED;
	}
	while (spdk_nvme_probe_poll_async(probe) == -EAGAIN) {
		uint64_t elapsed_ms = (spdk_get_ticks() - began) / (spdk_get_ticks_hz() / 1000);

		if (elapsed_ms > timeout_ms) {
			return PX_ERROR_TIMED_OUT;
		} else if (elapsed_ms > EAGER_START_MS) {
			usleep(START_PAUSE_US);
		} else {
			sched_yield();
		}
	}
	return attempt->ctrlr == NULL ? PX_ERROR_FAILED : 0;
}

int px_connect(const char *transport, const char *host_nqn, const uint8_t *host_id, uint32_t keep_alive_ms,
	       uint32_t timeout_ms, struct px_controller **result)
{
	struct attempt attempt = { 0 };
	struct spdk_nvme_ctrlr_opts *options = &attempt.options;
	struct spdk_nvme_ctrlr *ctrlr;
	struct px_controller *controller;
	int error;

	spdk_nvme_ctrlr_get_default_ctrlr_opts(options, sizeof(*options));
	message[0] = '\0';
	snprintf(options->hostnqn, sizeof(options->hostnqn), "%s", host_nqn);
	memcpy(options->extended_host_id, host_id, sizeof(options->extended_host_id));
	options->keep_alive_timeout_ms = keep_alive_ms;
	/* Turn off SPDK's retries on PCIe: nvme/README.md rule 6 forbids repeating a failed write or flush. */
	options->transport_retry_count = 0;
	options->fabrics_connect_timeout_us = QUEUE_TIMEOUT_S * 1000000;
	if ((error = attach(transport, &attempt, timeout_ms)) != 0) {
		return error;
	}
	ctrlr = attempt.ctrlr;
	controller = calloc(1, sizeof(*controller));
	if (controller == NULL || (controller->zeroes = spdk_dma_zmalloc(PX_ZEROES_MAX, 4096, NULL)) == NULL) {
		snprintf(message, sizeof(message), "SPDK has no memory left; raise vm.nr_hugepages");
		free(controller);
		spdk_nvme_detach(ctrlr);
		return PX_ERROR_FAILED;
	}
	controller->ctrlr = ctrlr;
	spdk_nvme_ctrlr_register_aer_callback(ctrlr, on_event, controller);
	spdk_nvme_ctrlr_register_ns_attr_changed_callback(ctrlr, on_namespaces_changed, controller);
	spdk_nvme_ctrlr_set_remove_cb(ctrlr, on_removal, controller);
	*result = controller;
	return 0;
}

static void identify(struct px_controller *controller, uint32_t namespace_id, struct px_identity *identity)
{
	const struct spdk_nvme_ctrlr_data *data = spdk_nvme_ctrlr_get_data(controller->ctrlr);
	struct spdk_nvme_ns *ns = spdk_nvme_ctrlr_get_ns(controller->ctrlr, namespace_id);
	const struct spdk_nvme_ns_data *facts = spdk_nvme_ns_get_data(ns);
	const void *uuid = spdk_nvme_ns_get_uuid(ns);
	uint32_t flags = spdk_nvme_ns_get_flags(ns);

	*identity = (struct px_identity) {
		.sectors = spdk_nvme_ns_get_num_sectors(ns),
		.sector_bytes = spdk_nvme_ns_get_sector_size(ns),
		.metadata_bytes = spdk_nvme_ns_get_md_size(ns),
		.transfer_bytes = spdk_nvme_ns_get_max_io_xfer_size(ns),
		.boundary_bytes = spdk_nvme_ns_get_optimal_io_boundary(ns) * spdk_nvme_ns_get_sector_size(ns),
		.write_unit_bytes = facts->nsfeat.optperf ? (facts->npwg + 1U) * spdk_nvme_ns_get_sector_size(ns) : 0,
		.queue_pairs = spdk_nvme_ctrlr_get_opts(controller->ctrlr)->num_io_queues,
		.namespace_id = namespace_id,
		.next_namespace_id = spdk_nvme_ctrlr_get_next_active_ns(controller->ctrlr, namespace_id),
		.is_conventional = spdk_nvme_ns_get_csi(ns) == SPDK_NVME_CSI_NVM,
		.volatile_write_cache = data->vwc.present,
		.deallocates = flags & SPDK_NVME_NS_DEALLOCATE_SUPPORTED,
		.reservations = data->oncs.reservs && (flags & SPDK_NVME_NS_RESERVATION_SUPPORTED),
	};
	if (uuid != NULL || (uuid = spdk_nvme_ns_get_nguid(ns)) != NULL) {
		memcpy(identity->uuid, uuid, sizeof(identity->uuid));
	}
	memcpy(identity->serial, data->sn, sizeof(identity->serial));
	memcpy(identity->model, data->mn, sizeof(identity->model));
}

int px_open_namespace(struct px_controller *controller, uint32_t namespace_id, struct px_identity *identity)
{
	uint32_t place;

	if (namespace_id == 0) {
		namespace_id = spdk_nvme_ctrlr_get_first_active_ns(controller->ctrlr);
	}
	if (!spdk_nvme_ctrlr_is_active_ns(controller->ctrlr, namespace_id)) {
		return PX_ERROR_NO_NAMESPACE;
	}
	if ((place = place_of(controller, namespace_id)) == NAMESPACES_MAX) {
		return PX_ERROR_FULL;
	}
	controller->namespaces[place] = namespace_id;
	identify(controller, namespace_id, identity);
	return 0;
}

void px_disconnect(struct px_controller *controller)
{
	spdk_nvme_detach(controller->ctrlr);
	spdk_dma_free(controller->zeroes);
	free(controller);
}

/* For PCIe. A controller that was reset is not ready. One that was pulled out reads as all ones. */
static bool is_ready(struct spdk_nvme_ctrlr *ctrlr)
{
	union spdk_nvme_csts_register status = spdk_nvme_ctrlr_get_regs_csts(ctrlr);

	if (status.bits.rdy && !status.bits.cfs) {
		return true;
	}
	snprintf(message, sizeof(message), "the controller's status register is %#x", status.raw);
	return false;
}

/* One scan finds the removals of all controllers. It takes SPDK's global lock, so no thread waits for that of another. */
static void scan_for_removals(struct spdk_nvme_ctrlr *ctrlr)
{
	static atomic_flag is_scanning = ATOMIC_FLAG_INIT;

	if (!atomic_flag_test_and_set(&is_scanning)) {
		spdk_nvme_scan_attached(spdk_nvme_ctrlr_get_transport_id(ctrlr));
		atomic_flag_clear(&is_scanning);
		/* What SPDK has logged may be about another controller. */
		message[0] = '\0';
	}
}

int px_poll_admin(struct px_controller *controller)
{
	struct spdk_nvme_ctrlr *ctrlr = controller->ctrlr;

	if (!spdk_nvme_ctrlr_is_fabrics(ctrlr)) {
		if (!is_ready(ctrlr)) {
			return PX_ERROR_FAILED;
		}
		scan_for_removals(ctrlr);
	}
	if (spdk_nvme_ctrlr_process_admin_completions(ctrlr) < 0 && !(controller->events & PX_EVENT_REMOVED)) {
		return PX_ERROR_FAILED;
	}
	return atomic_exchange(&controller->events, 0);
}

static void on_health(void *context, const struct spdk_nvme_cpl *completion)
{
	struct px_controller *controller = context;

	if (spdk_nvme_cpl_is_error(completion)) {
		memset(&controller->health, 0, sizeof(controller->health));
	}
	controller->health_state = HEALTH_ANSWERED;
}

/* Returns whether the health was in this state. If so, the caller owns the page. */
static bool claim_health(struct px_controller *controller, int state)
{
	return atomic_compare_exchange_strong(&controller->health_state, &state, HEALTH_BUSY);
}

void px_request_health(struct px_controller *controller)
{
	if (claim_health(controller, HEALTH_IDLE) &&
	    spdk_nvme_ctrlr_cmd_get_log_page(controller->ctrlr, SPDK_NVME_LOG_HEALTH_INFORMATION,
					     SPDK_NVME_GLOBAL_NS_TAG, &controller->health, sizeof(controller->health), 0,
					     on_health, controller) != 0) {
		controller->health_state = HEALTH_IDLE;
	}
}

bool px_take_health(struct px_controller *controller, struct px_health *health)
{
	if (!claim_health(controller, HEALTH_ANSWERED)) {
		return false;
	}
	*health = (struct px_health) {
		.media_errors = controller->health.media_errors[0],
		.kelvin = controller->health.temperature,
		.critical_warning = controller->health.critical_warning.raw,
		.available_spare = controller->health.available_spare,
		.percentage_used = controller->health.percentage_used,
	};
	controller->health_state = HEALTH_IDLE;
	return true;
}

/* On PCIe, SPDK itself would wait for a new queue pair for ever. One that does not come is left to the process's end. */
static bool wait_for_queue(struct spdk_nvme_ctrlr *ctrlr, struct spdk_nvme_qpair *qpair)
{
	uint64_t deadline = spdk_get_ticks() + spdk_get_ticks_hz() * QUEUE_TIMEOUT_S;

	while (!spdk_nvme_qpair_is_connected(qpair)) {
		if (!is_ready(ctrlr) || spdk_nvme_qpair_process_completions(qpair, 0) < 0 || spdk_get_ticks() > deadline) {
			return false;
		}
	}
	return true;
}

int px_create_queue(struct px_controller *controller, uint32_t namespace_id, uint32_t tags, uint32_t requests,
		    struct px_queue **result)
{
	struct px_queue *queue = calloc(1, sizeof(*queue) + tags * sizeof(queue->tags[0]));
	struct spdk_nvme_io_qpair_opts options;

	if (queue == NULL) {
		return PX_ERROR_FAILED;
	}
	spdk_nvme_ctrlr_get_default_io_qpair_opts(controller->ctrlr, &options, sizeof(options));
	options.io_queue_requests = spdk_max(requests, options.io_queue_size);
	/* One doorbell for all commands of a turn. */
	options.delay_cmd_submit = true;
	options.async_mode = !spdk_nvme_ctrlr_is_fabrics(controller->ctrlr);
	if ((queue->completions = calloc(tags, sizeof(*queue->completions))) == NULL ||
	    (queue->qpair = spdk_nvme_ctrlr_alloc_io_qpair(controller->ctrlr, &options, sizeof(options))) == NULL ||
	    (options.async_mode && !wait_for_queue(controller->ctrlr, queue->qpair))) {
		free(queue->completions);
		free(queue);
		return PX_ERROR_FAILED;
	}
	queue->controller = controller;
	queue->ns = spdk_nvme_ctrlr_get_ns(controller->ctrlr, namespace_id);
	for (uint32_t tag = 0; tag < tags; tag++) {
		queue->tags[tag] = queue;
	}
	*result = queue;
	return 0;
}

void px_destroy_queue(struct px_queue *queue)
{
	spdk_nvme_ctrlr_free_io_qpair(queue->qpair);
	free(queue->completions);
	free(queue);
}

/* SPDK may call this inside any call for the queue. So completions collect here until px_poll_queue. */
static void on_completion(void *context, const struct spdk_nvme_cpl *completion)
{
	struct px_queue **tag = context;
	struct px_queue *queue = *tag;

	queue->completions[queue->completed++] = (struct px_completion) {
		.tag = tag - queue->tags,
		.status = completion->status.sct << 8 | completion->status.sc,
	};
}

int px_poll_queue(struct px_queue *queue, struct px_completion *completions)
{
	int count;

	if (spdk_nvme_qpair_process_completions(queue->qpair, 0) < 0) {
		return PX_ERROR_FAILED;
	}
	count = queue->completed;
	memcpy(completions, queue->completions, count * sizeof(*completions));
	queue->completed = 0;
	return count;
}

/* The arguments with which every command of SPDK begins, and those that name its callback. */
#define TO(queue) (queue)->ns, (queue)->qpair
#define THEN(queue, tag) on_completion, &(queue)->tags[tag]

int px_read(struct px_queue *queue, uint32_t tag, uint8_t *buffer, uint64_t sector, uint32_t sectors)
{
	return result_of(spdk_nvme_ns_cmd_read(TO(queue), buffer, sector, sectors, THEN(queue, tag), 0));
}

int px_write(struct px_queue *queue, uint32_t tag, const uint8_t *buffer, uint64_t sector, uint32_t sectors, bool fua)
{
	uint32_t flags = fua ? SPDK_NVME_IO_FLAGS_FORCE_UNIT_ACCESS : 0;

	return result_of(spdk_nvme_ns_cmd_write(TO(queue), (void *)buffer, sector, sectors, THEN(queue, tag), flags));
}

/* The command Write Zeroes is optional, and broken in many drives. So this is an ordinary write of zeroes. */
int px_write_zeroes(struct px_queue *queue, uint32_t tag, uint64_t sector, uint32_t sectors)
{
	return px_write(queue, tag, queue->controller->zeroes, sector, sectors, false);
}

int px_deallocate(struct px_queue *queue, uint32_t tag, uint64_t sector, uint32_t sectors)
{
	struct spdk_nvme_dsm_range range = { .starting_lba = sector, .length = sectors };

	return result_of(spdk_nvme_ns_cmd_dataset_management(TO(queue), SPDK_NVME_DSM_ATTR_DEALLOCATE, &range, 1,
			 THEN(queue, tag)));
}

int px_flush(struct px_queue *queue, uint32_t tag)
{
	return result_of(spdk_nvme_ns_cmd_flush(TO(queue), THEN(queue, tag)));
}

int px_register_key(struct px_queue *queue, uint32_t tag, uint64_t key, uint64_t new_key)
{
	struct spdk_nvme_reservation_register_data keys = { .crkey = key, .nrkey = new_key };
	int action = key == 0 ? SPDK_NVME_RESERVE_REGISTER_KEY : SPDK_NVME_RESERVE_REPLACE_KEY;

	return result_of(spdk_nvme_ns_cmd_reservation_register(TO(queue), &keys, false, action,
			 SPDK_NVME_RESERVE_PTPL_NO_CHANGES, THEN(queue, tag)));
}

int px_acquire(struct px_queue *queue, uint32_t tag, uint64_t key, uint64_t preempted)
{
	struct spdk_nvme_reservation_acquire_data keys = { .crkey = key, .prkey = preempted };
	int action = preempted == 0 ? SPDK_NVME_RESERVE_ACQUIRE : SPDK_NVME_RESERVE_PREEMPT_ABORT;

	return result_of(spdk_nvme_ns_cmd_reservation_acquire(TO(queue), &keys, false, action,
			 SPDK_NVME_RESERVE_WRITE_EXCLUSIVE, THEN(queue, tag)));
}

int px_report(struct px_queue *queue, uint32_t tag, uint8_t *buffer, uint32_t bytes)
{
	return result_of(spdk_nvme_ns_cmd_reservation_report(TO(queue), buffer, bytes, THEN(queue, tag)));
}
