/* Which memory a card can read, and at which addresses. */
#include "card.h"

#include <rte_errno.h>

enum { MAPPINGS_MAX = 512 };

/* Each physical address has this bit, so it is no valid virtual address. */
#define PHYSICAL (UINT64_C(1) << 60)

/* An unused entry has no card. */
struct mapping {
	const struct card *card;
	uint64_t start;
	size_t len;
};

bool uses_physical_addresses;
bool has_drive;

static struct mapping mappings[MAPPINGS_MAX];
static pthread_mutex_t mappings_lock = PTHREAD_MUTEX_INITIALIZER;

/* Pages of 2 MiB lie at even page numbers, so neighbors in the process are no neighbors for a card. */
phys_addr_t rte_mem_virt2phy(const void *bytes)
{
	uintptr_t address = (uintptr_t)bytes;

	return PHYSICAL + address + RTE_ALIGN_FLOOR(address, RTE_PGSIZE_2M);
}

static uint64_t virtual_address(uint64_t physical, size_t len)
{
	uint64_t offset = physical % (2 * RTE_PGSIZE_2M);

	if (physical < PHYSICAL) {
		violation("a descriptor has a virtual address, but there is no IOMMU");
	}
	if (offset + len > RTE_PGSIZE_2M) {
		violation("a descriptor crosses the end of a physical page");
	}
	return (physical - PHYSICAL - offset) / 2 + offset;
}

static int fail_with(int error)
{
	rte_errno = error;
	return -1;
}

static int replace_mapping(struct mapping old, struct mapping new)
{
	bool is_found = false;

	pthread_mutex_lock(&mappings_lock);
	for (struct mapping *entry = mappings; !is_found && entry < mappings + MAPPINGS_MAX; entry++) {
		is_found = entry->card == old.card && entry->start == old.start && entry->len == old.len;
		if (is_found) {
			*entry = new;
		}
	}
	pthread_mutex_unlock(&mappings_lock);
	return is_found ? 0 : fail_with(EINVAL);
}

/* Follows rte_dev_dma_map and pci_dma_map of DPDK 22.11. Without an IOMMU, a card may be on a UIO driver. */
int rte_dev_dma_map(struct rte_device *device, void *bytes, uint64_t iova, size_t len)
{
	const struct card *card = (const struct card *)device;

	if (rte_mem_virt2memseg_list(bytes) == NULL) {
		return fail_with(EINVAL);
	}
	if (!card->profile->keeps_kernel_driver && (uses_physical_addresses || iova != (uintptr_t)bytes)) {
		return fail_with(ENOTSUP);
	}
	return replace_mapping((struct mapping){0}, (struct mapping){card, (uintptr_t)bytes, len});
}

int rte_dev_dma_unmap(struct rte_device *device, void *bytes, uint64_t iova __rte_unused, size_t len)
{
	struct mapping old = {(const struct card *)device, (uintptr_t)bytes, len};

	return replace_mapping(old, (struct mapping){0});
}

/* All cards on vfio-pci share one address space, into which SPDK also maps the memory of a drive. */
static bool is_mapped(const struct card *card, uint64_t address, size_t len)
{
	bool is_on_vfio = !card->profile->keeps_kernel_driver;
	bool is_found = is_on_vfio && has_drive;

	pthread_mutex_lock(&mappings_lock);
	for (const struct mapping *entry = mappings; !is_found && entry < mappings + MAPPINGS_MAX; entry++) {
		if (entry->card != NULL && entry->start <= address && address + len <= entry->start + entry->len) {
			is_found = entry->card == card || (is_on_vfio && !entry->card->profile->keeps_kernel_driver);
		}
	}
	pthread_mutex_unlock(&mappings_lock);
	return is_found;
}

const void *dma_read(const struct card *card, uint64_t address, size_t len)
{
	const struct rte_memseg_list *list = rte_mem_virt2memseg_list((const void *)address);

	/* The real EAL gives its pools virtual addresses, and each card can read them. */
	if (list != NULL && !list->external) {
		return (const void *)address;
	}
	if (uses_physical_addresses && !card->profile->keeps_kernel_driver) {
		return (const void *)virtual_address(address, len);
	}
	if (!is_mapped(card, address, len)) {
		violation("a descriptor points to memory that is not mapped for this card");
	}
	return (const void *)address;
}
