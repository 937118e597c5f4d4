// Fills four gaps of Wine 8, so that unchanged programs run. Each Rust program imports ProcessPrng from bcryptprimitives.dll,
// so Wine loads this library under that name.
#include <winsock2.h>
#include <ws2tcpip.h>
#include <ntsecapi.h>

// IP_RECVECN and IPV6_RECVECN have this number. The headers of Debian 12 lack them.
#define RECVECN 50

// Wine lacks this function.
__declspec(dllexport) BOOL WINAPI ProcessPrng(BYTE *bytes, SIZE_T count) { return RtlGenRandom(bytes, count); }

// Wine refuses the option that reports congestion marks, and quinn then refuses the socket.
static int WINAPI set_option(SOCKET socket, int level, int name, const char *value, int size) {
    return name == RECVECN ? 0 : setsockopt(socket, level, name, value, size);
}

// quinn reads IPV6_V6ONLY from each socket. Windows also answers for IPv4, and Wine does not.
static int WINAPI get_option(SOCKET socket, int level, int name, char *value, int *size) {
    int result = getsockopt(socket, level, name, value, size);
    return level == IPPROTO_IPV6 && name == IPV6_V6ONLY ? 0 : result;
}

// Wine reports the last change of a file as its creation, so a store would look like a copy. This time stays the same.
static BOOL WINAPI describe_file(HANDLE file, BY_HANDLE_FILE_INFORMATION *about) {
    BOOL result = GetFileInformationByHandle(file, about);
    about->ftCreationTime = (FILETIME){about->nFileIndexLow, 0x01d00000};
    return result;
}

static void *replacement(void *function) {
    if (function == setsockopt) return set_option;
    if (function == getsockopt) return get_option;
    if (function == GetFileInformationByHandle) return describe_file;
    return NULL;
}

// Puts the replacements into the import table of the program.
BOOL WINAPI DllMain(HINSTANCE self, DWORD reason, void *unused) {
    if (reason != DLL_PROCESS_ATTACH) return TRUE;
    char *base = (char *)GetModuleHandleA(NULL);
    IMAGE_NT_HEADERS *headers = (void *)(base + ((IMAGE_DOS_HEADER *)base)->e_lfanew);
    DWORD imports = headers->OptionalHeader.DataDirectory[IMAGE_DIRECTORY_ENTRY_IMPORT].VirtualAddress;
    for (IMAGE_IMPORT_DESCRIPTOR *library = (void *)(base + imports); library->Name; library++) {
        for (void **slot = (void *)(base + library->FirstThunk); *slot; slot++) {
            DWORD before;
            void *own = replacement(*slot);
            if (own && VirtualProtect(slot, sizeof *slot, PAGE_READWRITE, &before)) *slot = own;
        }
    }
    return TRUE;
}
