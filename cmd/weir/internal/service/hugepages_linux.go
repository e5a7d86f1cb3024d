package service

import (
	"bytes"
	"fmt"
	"os"
	"runtime"
	"strings"
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	pageSize     = 4 << 10
	hugePageSize = 2 << 20
	// minHugeHeap is the size of the smallest live heap that gets huge pages, in bytes.
	minHugeHeap = 48 << 20
	// maxAbsentPages is how many pages of a huge page may have been unused, and thus how much memory it may waste.
	maxAbsentPages = hugePageSize / pageSize / 16
	// hugePagesPerCall bounds the work of one call of collapse.
	hugePagesPerCall = 256
	// minBusyAllocation is how many bytes a process has allocated once it does more than start.
	minBusyAllocation = 16 << 20
	// maxCodeTries allows for a file that has just been written, and is not on the disk yet.
	maxCodeTries = 10
)

// hugePages moves the heap to transparent huge pages, on systems that use them only on request, which Go never makes.
// With hundreds of streams, each frame touches dozens of pages that have left the TLB since the last one. In a virtual
// machine, those misses are a sixth of the CPU time.
//
// MADV_HUGEPAGE would let the kernel fill in the pages that Go has released, so this uses MADV_COLLAPSE (Linux 6.1).
type hugePages struct {
	first, next uintptr // addresses of huge pages of the heap
	codeTries   int
}

// newHugePages returns nil if the system uses huge pages always or never.
func newHugePages() *hugePages {
	mode, _ := os.ReadFile("/sys/kernel/mm/transparent_hugepage/enabled")
	if !bytes.Contains(mode, []byte("[madvise]")) || os.Getpagesize() != pageSize {
		return nil
	}
	h := &hugePages{first: uintptr(unsafe.Pointer(&mode[0])) &^ (hugePageSize - 1)}
	for isMapped := true; isMapped; { // Go grows its heap within one range of addresses
		if _, isMapped = absentPages(h.first - hugePageSize); isMapped {
			h.first -= hugePageSize
		}
	}
	h.next = h.first
	return h
}

// collapse examines the next part of the heap. It ignores failures, after which the memory stays as it is.
func (h *hugePages) collapse(live uint64) {
	if h == nil || live < minHugeHeap {
		return
	}
	for range hugePagesPerCall {
		absent, isMapped := absentPages(h.next)
		if !isMapped {
			h.next = h.first
			return
		}
		if absent <= maxAbsentPages {
			_, _, _ = unix.Syscall(unix.SYS_MADVISE, h.next, hugePageSize, unix.MADV_COLLAPSE)
		}
		h.next += hugePageSize
	}
}

// collapseCode moves the program's code to huge pages of the page cache, once the process has work. A request that wakes
// an idle core runs through hundreds of pages of code. It takes 2 MB more, and saves 300 HLS viewers 4% of the CPU.
func (h *hugePages) collapseCode(allocated uint64) {
	if h == nil || allocated < minBusyAllocation || h.codeTries == maxCodeTries {
		return
	}
	h.codeTries++
	start, end := codeMapping()
	if _, _, errno := unix.Syscall(unix.SYS_MADVISE, start, end-start, unix.MADV_COLLAPSE); errno != unix.EAGAIN {
		h.codeTries = maxCodeTries // it has worked, or the kernel or the file system does not support it
	}
}

// codeMapping returns the addresses of the program's code, or zeros.
func codeMapping() (start, end uintptr) {
	pc, _, _, _ := runtime.Caller(0)
	maps, _ := os.ReadFile("/proc/self/maps")
	for line := range strings.Lines(string(maps)) {
		if _, err := fmt.Sscanf(line, "%x-%x", &start, &end); err == nil && start <= pc && pc < end {
			return start, end
		}
	}
	return 0, 0
}

// absentPages returns how many pages of the huge page at an address are not in memory.
func absentPages(at uintptr) (n int, isMapped bool) {
	var isResident [hugePageSize / pageSize]byte
	_, _, errno := unix.Syscall(unix.SYS_MINCORE, at, hugePageSize, uintptr(unsafe.Pointer(&isResident)))
	return bytes.Count(isResident[:], []byte{0}), errno == 0
}
