/* Carries IPv4 packets between TUN devices, through a bottleneck with a bounded queue, delay and loss.
   The arguments are descriptors: the table of `network.py`, then one device for each site. It ends with its input. */
#define _GNU_SOURCE
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <time.h>
#include <unistd.h>

enum { SITES = 3, LANES = SITES * SITES * 2 };
/* In seconds: the extra delay of a late packet, the shortest sleep, and the lag that counts as overdue. */
static const double LATE = 0.003, TICK = 0.0005, OVERDUE = 0.01;

/* One direction, in the order of FIELDS in `network.py`. Units are seconds, bytes and probabilities. */
static volatile struct way { double delay, rate, queue, loss, late, bytes, packets, overdue, busy_until; } *ways;
struct packet { struct packet *next; double due; int len; unsigned char data[]; };
/* Each direction has a lane for punctual packets and one for late packets, so each lane is in order. */
static struct lane { struct packet *first, *last; } lanes[LANES];
static struct pollfd devices[SITES + 1];

static double now(void) {
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return time.tv_sec + time.tv_nsec / 1e9;
}

static void enqueue(int from, const unsigned char *data, int len) {
    if (len < 20 || data[0] >> 4 != 4 || data[19] < 1 || data[19] > SITES) return;
    int index = from * SITES + data[19] - 1;
    volatile struct way *way = &ways[index];
    way->bytes += len;
    way->packets++;
    double time = now();
    double start = way->busy_until > time ? way->busy_until : time;
    if (drand48() < way->loss || start - time > way->queue) return;
    way->busy_until = start + len / way->rate;

    int is_late = drand48() < way->late;
    struct packet *packet = malloc(sizeof *packet + len);
    if (!packet) abort();
    *packet = (struct packet){NULL, way->busy_until + way->delay + is_late * LATE, len};
    memcpy(packet->data, data, len);
    struct lane *lane = &lanes[2 * index + is_late];
    *(lane->first ? &lane->last->next : &lane->first) = packet;
    lane->last = packet;
}

/* Delivers all due packets, and returns the seconds until the next one. */
static double deliver(void) {
    for (double time = now();;) {
        int next = -1;
        for (int i = 0; i < LANES; i++)
            if (lanes[i].first && (next < 0 || lanes[i].first->due < lanes[next].first->due)) next = i;
        if (next < 0) return 1;
        struct packet *packet = lanes[next].first;
        if (packet->due > time) return packet->due - now();
        int has_failed = write(devices[next / 2 % SITES].fd, packet->data, packet->len) < 0;
        ways[next / 2].overdue += has_failed || time - packet->due > OVERDUE;
        lanes[next].first = packet->next;
        free(packet);
    }
}

int main(int count, char **words) {
    if (count != SITES + 2) return 2;
    ways = mmap(NULL, sizeof *ways * SITES * SITES, PROT_READ | PROT_WRITE, MAP_SHARED, atoi(words[1]), 0);
    if (ways == MAP_FAILED) return 1;
    for (int i = 0; i <= SITES; i++) devices[i] = (struct pollfd){i < SITES ? atoi(words[i + 2]) : 0, POLLIN, 0};
    srand48(getpid());
    while (!devices[SITES].revents) {
        double pause = deliver();
        long long nanos = 1e9 * (pause < TICK ? TICK : pause);
        ppoll(devices, SITES + 1, &(struct timespec){nanos / 1000000000, nanos % 1000000000}, NULL);
        unsigned char data[2048];
        for (int i = 0, len; i < SITES; i++)
            while (devices[i].revents && (len = read(devices[i].fd, data, sizeof data)) > 0) enqueue(i, data, len);
    }
}
