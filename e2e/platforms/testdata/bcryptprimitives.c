// This library lets unmodified Go programs run under Wine 8.0. .ci/emulate installs it as bcryptprimitives.dll, which
// that version lacks and which the Go runtime loads at its start.
//
// Go resolves system calls lazily through GetProcAddress. The library intercepts that import of the program, and
// substitutes two calls whose errors under Wine differ from the errors that Go handles.

#include <winsock2.h>

#include <mswsock.h>
#include <ntsecapi.h>
#include <string.h>
#include <windows.h>

#ifndef SIO_UDP_NETRESET
#define SIO_UDP_NETRESET _WSAIOW(IOC_VENDOR, 15)
#endif

enum { FILE_DISPOSITION_INFORMATION_EX = 64, FILE_RENAME_INFORMATION_EX = 65 };
#define STATUS_INVALID_INFO_CLASS ((NTSTATUS)0xC0000003)

// ProcessPrng is the runtime's source of random bytes.
__declspec(dllexport) BOOL WINAPI ProcessPrng(BYTE *buffer, SIZE_T length) {
	return length <= MAXDWORD && RtlGenRandom(buffer, length);
}

static __typeof__(WSAIoctl) *wine_ioctl;

// socket_ioctl ignores the two options that package net sets on every UDP socket, because Wine rejects them.
static int WINAPI socket_ioctl(SOCKET socket, DWORD request, void *input, DWORD input_length, void *output,
                               DWORD output_length, DWORD *returned, WSAOVERLAPPED *overlapped,
                               LPWSAOVERLAPPED_COMPLETION_ROUTINE completion) {
	switch (request) {
	case SIO_UDP_CONNRESET:
	case SIO_UDP_NETRESET:
		*returned = 0;
		return NO_ERROR;
	default:
		return wine_ioctl(socket, request, input, input_length, output, output_length, returned, overlapped, completion);
	}
}

static NTSTATUS(WINAPI *wine_set_file)(HANDLE, void *, void *, ULONG, ULONG);

// set_file rejects deletes and renames with POSIX semantics as older versions of Windows do, so that package os falls
// back to the classic calls.
static NTSTATUS WINAPI set_file(HANDLE file, void *result, void *value, ULONG length, ULONG kind) {
	switch (kind) {
	case FILE_DISPOSITION_INFORMATION_EX:
	case FILE_RENAME_INFORMATION_EX:
		return STATUS_INVALID_INFO_CLASS;
	default:
		return wine_set_file(file, result, value, length, kind);
	}
}

static const struct substitute {
	const char *name;
	void *replacement;
	void **original;
} substitutes[] = {
	{"WSAIoctl", socket_ioctl, (void **)&wine_ioctl},
	{"NtSetInformationFile", set_file, (void **)&wine_set_file},
};

// resolve replaces GetProcAddress in the program. The library's own import still refers to Wine's function.
static void *WINAPI resolve(HMODULE library, const char *symbol) {
	void *address = GetProcAddress(library, symbol);
	BOOL by_name = (ULONG_PTR)symbol > MAXWORD;
	for (size_t i = 0; address && by_name && i < ARRAYSIZE(substitutes); i++) {
		if (strcmp(symbol, substitutes[i].name) == 0) {
			*substitutes[i].original = address;
			return substitutes[i].replacement;
		}
	}
	return address;
}

// intercept redirects the program's import of GetProcAddress to resolve. It reports whether that import is writable.
static BOOL intercept(char *image) {
	IMAGE_NT_HEADERS *headers = (IMAGE_NT_HEADERS *)(image + ((IMAGE_DOS_HEADER *)image)->e_lfanew);
	IMAGE_DATA_DIRECTORY table = headers->OptionalHeader.DataDirectory[IMAGE_DIRECTORY_ENTRY_IAT];
	void **imports = (void **)(image + table.VirtualAddress);
	void *target = GetProcAddress(GetModuleHandleW(L"kernel32"), "GetProcAddress");
	DWORD protection;
	if (!VirtualProtect(imports, table.Size, PAGE_READWRITE, &protection)) {
		return FALSE;
	}
	for (size_t i = 0; i < table.Size / sizeof *imports; i++) {
		if (imports[i] == target) {
			imports[i] = resolve;
		}
	}
	return VirtualProtect(imports, table.Size, protection, &protection);
}

BOOL WINAPI DllMain(HINSTANCE library, DWORD event, void *unused) {
	return event != DLL_PROCESS_ATTACH || intercept((char *)GetModuleHandleW(NULL));
}
