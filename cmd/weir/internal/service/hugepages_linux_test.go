package service

import (
	"reflect"
	"strings"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"

	"weir/proxy/proxytest"
)

// Memory that Go has released, or has never used, must not come back as part of a huge page.
func TestHugePagesLeaveHoles(t *testing.T) {
	if newHugePages() == nil {
		t.Skip("the system uses huge pages always or never")
	}
	memory, err := unix.Mmap(-1, 0, 2*hugePageSize, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANON)
	proxytest.Must(t, err)
	defer func() { proxytest.Must(t, unix.Munmap(memory)) }()
	page := memory[-uintptr(unsafe.Pointer(&memory[0]))%hugePageSize:][:hugePageSize]
	at := uintptr(unsafe.Pointer(&page[0]))
	const holes = maxAbsentPages + 1
	for i := holes * pageSize; i < len(page); i += pageSize {
		page[i] = 1
	}
	(&hugePages{first: at, next: at}).collapse(minHugeHeap)
	if absent, isMapped := absentPages(at); absent != holes || !isMapped {
		t.Errorf("%d pages are absent, mapped %t; want %d", absent, isMapped, holes)
	}
}

func TestCodeMapping(t *testing.T) {
	start, end := codeMapping()
	code, data := reflect.ValueOf(strings.Cut).Pointer(), uintptr(unsafe.Pointer(t))
	if code < start || code >= end || start <= data && data < end {
		t.Errorf("%#x-%#x, want it to hold the code at %#x, but not the data at %#x", start, end, code, data)
	}
}
