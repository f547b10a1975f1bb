/* Starts the real EAL without PCI and hugepages, and finds the fake cards among the devices that it may use. */
#include "card.h"

#include <dlfcn.h>
#include <fcntl.h>
#include <linux/if_tun.h>
#include <sys/ioctl.h>
#include <unistd.h>

static struct card cards[CARDS_MAX];
static uint16_t card_count;

void violation(const char *what)
{
	dprintf(STDERR_FILENO, "fake card: %s\n", what);
	_exit(EXIT_FAILURE);
}

struct card *card_of(uint16_t port)
{
	if (port >= card_count) {
		violation("no card has this port number");
	}
	return &cards[port];
}

bool read_word(const struct card *card, const char *file, char *word, size_t room)
{
	int opened = openat(card->folder, file, O_RDONLY | O_CLOEXEC);
	if (opened < 0) {
		return false;
	}
	ssize_t len = read(opened, word, room - 1);
	close(opened);
	word[len > 0 ? len : 0] = '\0';
	return len > 0;
}

static void plug_in(struct card *card)
{
	card->interface.ifr_flags = IFF_TAP | IFF_NO_PI;
	card->wire = open("/dev/net/tun", O_RDWR | O_NONBLOCK | O_CLOEXEC);
	card->socket = socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0);
	if (!read_word(card, "wire", card->interface.ifr_name, IFNAMSIZ) ||
	    if_nametoindex(card->interface.ifr_name) == 0 || ioctl(card->wire, TUNSETIFF, &card->interface) != 0) {
		violation("the file `wire` names no free TAP device");
	}
}

/* A device without a folder counts as a drive. */
static void probe(int bus, const char *address)
{
	char driver[16] = "";
	pthread_t thread;

	int folder = openat(bus, address, O_DIRECTORY | O_CLOEXEC);
	if (folder < 0) {
		has_drive = true;
		return;
	}
	if (card_count == CARDS_MAX) {
		violation("there are too many cards");
	}
	struct card *card = &cards[card_count];
	card->port = card_count++;
	card->folder = folder;
	card->address = strdup(address);
	card->mac = (struct rte_ether_addr){{2, 0, 0, 0, 0xca, card->port}};
	read_word(card, "driver", driver, sizeof(driver));
	card->profile = find_profile(driver);
	pthread_mutex_init(&card->lock, NULL);
	plug_in(card);
	/* The process before this one may have ended in the middle of an order. */
	unlinkat(folder, "order", 0);
	if (pthread_create(&thread, NULL, serve_orders, card) != 0) {
		violation("the interrupt thread does not start");
	}
}

/* Returns the rest of a word that has this prefix, or NULL. */
static const char *after(const char *word, const char *prefix)
{
	return strncmp(word, prefix, strlen(prefix)) == 0 ? word + strlen(prefix) : NULL;
}

/* The EAL loads each installed driver, which slows each test. Only the one for pools is needed. */
void *dlopen(const char *file, int mode)
{
	void *(*real)(const char *, int) = dlsym(RTLD_NEXT, "dlopen");
	bool is_needless = file != NULL && strstr(file, "/librte_") != NULL && strstr(file, "mempool_ring") == NULL;

	return real(is_needless ? NULL : file, mode);
}

int rte_eal_init(int count, char **words)
{
	enum { LCORES_AT = 1 };
	static char *harmless[] = {"fake",  "--lcores=0",     "--no-pci",	"--no-huge",	     "--no-shconf",
				   "-m512", "--iova-mode=va", "--no-telemetry", "--log-level=error", NULL};
	int (*real)(int, char **) = dlsym(RTLD_NEXT, "rte_eal_init");

	int bus = open(getenv("POLLUX_FAKE_CARDS") ?: "", O_DIRECTORY | O_CLOEXEC);
	if (bus < 0) {
		violation("POLLUX_FAKE_CARDS names no folder");
	}
	for (char **word = words; word < words + count; word++) {
		const char *address = after(*word, "--allow=");
		if (address != NULL) {
			probe(bus, address);
		} else if (after(*word, "--lcores=") != NULL) {
			harmless[LCORES_AT] = *word;
		} else if (strcmp(*word, "--iova-mode=pa") == 0) {
			uses_physical_addresses = true;
		}
	}
	close(bus);
	return real(RTE_DIM(harmless) - 1, harmless);
}

int rte_eth_dev_get_port_by_name(const char *name, uint16_t *port)
{
	for (const struct card *card = cards; card < cards + card_count; card++) {
		if (strcmp(card->address, name) == 0) {
			*port = card->port;
			return 0;
		}
	}
	return -ENODEV;
}

int rte_dev_probe(const char *arguments __rte_unused)
{
	return -ENODEV;
}

/* The type of a device is opaque, so a card stands in for it. */
const char *rte_dev_name(const struct rte_device *device)
{
	return ((const struct card *)device)->address;
}
