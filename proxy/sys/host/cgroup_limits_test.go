package host

import (
	"math"
	"os"
	"path/filepath"
	"testing"
)

// A hierarchy is the root directory of fake cgroups.
type hierarchy struct {
	*testing.T
	root string
	isV1 bool
}

// write sets the contents of files, given as pairs of a name and a text.
func (h hierarchy) write(pairs ...string) {
	h.Helper()
	for i := 0; i < len(pairs); i += 2 {
		name := filepath.Join(h.root, pairs[i])
		os.MkdirAll(filepath.Dir(name), 0o700)
		if err := os.WriteFile(name, []byte(pairs[i+1]+"\n"), 0o600); err != nil {
			h.Fatal(err)
		}
	}
}

func (h hierarchy) group(path string) Cgroup { return Cgroup{V1: h.isV1, Root: h.root, Path: path} }

// wantMemory checks a group on a machine of 1,000 bytes.
func (h hierarchy) wantMemory(path string, limit int64, usage float64) {
	h.Helper()
	got, isLimited := h.group(path).MemoryUsage(1000)
	if gotLimit := h.group(path).MemoryLimit(); gotLimit != limit || got != usage || isLimited != (limit < 1000) {
		h.Errorf("%q uses %v of %d, limited: %v; want %v of %d", path, got, gotLimit, isLimited, usage, limit)
	}
}

func TestMemory(t *testing.T) {
	h := hierarchy{T: t, root: t.TempDir()}
	h.wantMemory("", math.MaxInt64, 0)
	h.wantMemory("/none", math.MaxInt64, 0)
	h.write("a/memory.max", "400", "a/memory.high", "max", "a/memory.current", "300", "a/memory.stat",
		"anon 7\nfile 120\ninactive_file 80\nactive_file 40\nslab_reclaimable 20\nslab_unreclaimable 9")
	h.wantMemory("/a", 400, 0.4)
	h.write("a/b/memory.max", "max", "a/b/memory.current", "10")
	h.wantMemory("/a/b/gone", 400, 0.4)
	h.write("a/b/memory.max", "100") // other services fill the parent
	h.wantMemory("/a/b", 100, 0.4)
	h.write("a/b/memory.high", "20")
	h.wantMemory("/a/b", 20, 0.5)
	h.write("a/memory.max", "1000")
	h.wantMemory("/a", 1000, 0)
}

func TestMemoryOfV1(t *testing.T) {
	h := hierarchy{T: t, root: t.TempDir(), isV1: true}
	h.write("x/memory.limit_in_bytes", "9223372036854771712", "x/memory.usage_in_bytes", "300")
	h.wantMemory("/x", 9223372036854771712, 0)
	h.write("memory.limit_in_bytes", "500", "memory.usage_in_bytes", "300",
		"memory.stat", "inactive_file 1\ntotal_inactive_file 40\ntotal_active_file 10")
	h.wantMemory("/x", 500, 0.5)
	h.wantMemory("/docker/outside", 500, 0.5)
}

func TestCPUQuota(t *testing.T) {
	v2, v1 := hierarchy{T: t, root: t.TempDir()}, hierarchy{T: t, root: t.TempDir(), isV1: true}
	v2.write("a/cpu.max", "50000 100000", "a/b/cpu.max", "max 100000", "a/c/cpu.max", "200000 100000")
	v1.write("x/cpu.cfs_quota_us", "150000", "x/cpu.cfs_period_us", "100000",
		"y/cpu.cfs_quota_us", "-1", "y/cpu.cfs_period_us", "100000")
	for g, want := range map[Cgroup]float64{
		v2.group("/none"): math.Inf(1), v2.group("/a"): 0.5, v2.group("/a/b"): 0.5, v2.group("/a/c"): 0.5,
		v1.group("/x"): 1.5, v1.group("/y"): math.Inf(1),
	} {
		if got := g.CPUQuota(); got != want {
			t.Errorf("%+v may use %v CPUs, want %v", g, got, want)
		}
	}
}
