// A resolver that takes longer than any test. No query leaves the process. Load it with LD_PRELOAD.

#include <netdb.h>
#include <unistd.h>

int getaddrinfo(const char *name, const char *service, const struct addrinfo *hints, struct addrinfo **found) {
    sleep(120);
    return EAI_AGAIN;
}
