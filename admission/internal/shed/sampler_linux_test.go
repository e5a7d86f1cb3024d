package shed

import (
	"math"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"weir/proxy/cgroup"
	"weir/proxy/proxytest"
)

// writeGroup writes a file in a fake cgroup hierarchy.
func writeGroup(t *testing.T, name, text string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(name), 0o700); err != nil {
		t.Fatal(err)
	}
	proxytest.Must(t, os.WriteFile(name, []byte(text), 0o600))
}

func TestCgroupMemory(t *testing.T) {
	root := t.TempDir()
	const machine = 1000
	f := func(v1 bool, path string, want float64) {
		t.Helper()
		g := cgroupStats{cgroup.Group{
			V1: v1, Root: filepath.Join(root, map[bool]string{true: "memory"}[v1]), Path: path,
		}}
		if got := g.memory(machine); got != want {
			t.Errorf("%+v uses %v %%, want %v", g, got, want)
		}
	}
	f(false, "/none", unknown)
	f(false, "", unknown) // not in a cgroup
	writeGroup(t, root+"/a/memory.max", "400\n")
	writeGroup(t, root+"/a/memory.current", "300\n")
	writeGroup(t, root+"/a/memory.stat", "anon 7\nfile 140\ninactive_file 100\nactive_file 40\n")
	f(false, "/a", 40)
	writeGroup(t, root+"/a/b/memory.max", "max\n")
	writeGroup(t, root+"/a/b/memory.current", "1\n")
	f(false, "/a/b", 40)
	f(false, "/a/b/gone", 40)
	writeGroup(t, root+"/a/b/memory.max", "100\n")
	f(false, "/a/b", 1) // the nearest limit applies, not the tightest
	writeGroup(t, root+"/a/memory.max", "1000\n")
	f(false, "/a", unknown) // a limit equal to physical memory is ignored

	writeGroup(t, root+"/memory/memory.limit_in_bytes", "500\n")
	writeGroup(t, root+"/memory/memory.usage_in_bytes", "300\n")
	writeGroup(t, root+"/memory/memory.stat", "inactive_file 1\ntotal_inactive_file 40\ntotal_active_file 10\n")
	f(true, "/", 50)
	f(true, "/docker/outside", 50)
	writeGroup(t, root+"/memory/x/memory.limit_in_bytes", "9223372036854771712\n")
	writeGroup(t, root+"/memory/x/memory.usage_in_bytes", "300\n")
	f(true, "/x", 50)
}

func TestCgroupCPUQuota(t *testing.T) {
	root := t.TempDir()
	f := func(v1 bool, path string, want float64) {
		t.Helper()
		g := cgroupStats{cgroup.Group{V1: v1, Root: filepath.Join(root, map[bool]string{true: "cpu"}[v1]), Path: path}}
		if got := g.cpuQuota(); got != want {
			t.Errorf("%+v may use %v processors, want %v", g, got, want)
		}
	}
	f(false, "/none", math.Inf(1))
	writeGroup(t, root+"/a/cpu.max", "50000 100000\n")
	writeGroup(t, root+"/a/b/cpu.max", "max 100000\n")
	writeGroup(t, root+"/a/c/cpu.max", "200000 100000\n")
	f(false, "/a", 0.5)
	f(false, "/a/b", 0.5)
	f(false, "/a/c", 0.5) // the tightest quota applies
	writeGroup(t, root+"/cpu/x/cpu.cfs_quota_us", "150000\n")
	writeGroup(t, root+"/cpu/x/cpu.cfs_period_us", "100000\n")
	writeGroup(t, root+"/cpu/y/cpu.cfs_quota_us", "-1\n")
	writeGroup(t, root+"/cpu/y/cpu.cfs_period_us", "100000\n")
	f(true, "/x", 1.5)
	f(true, "/y", math.Inf(1))
}

// The sampler reflects the open files and memory that this process adds.
func TestSamplerMeasuresProcess(t *testing.T) {
	debug.FreeOSMemory() // otherwise the allocation below may reuse resident pages
	measure, now := newSampler(), time.Now()
	own := func() float64 { // measure RSS, since other processes affect the cgroup
		m := resourceSampler{totalMemory: 1024 * fieldValue(readFile("/proc/meminfo"), "MemTotal:")}
		return m.memory(cgroupStats{})
	}
	first, before := measure(now), own()
	if first.Memory <= 0 || first.Memory > 100 || first.Files <= 0 || first.Files > 100 {
		t.Fatalf("measured %+v", first)
	}
	for range 100 {
		f, err := os.Open(os.DevNull)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { f.Close() })
	}
	held := make([]byte, 64<<20)
	for i := 0; i < len(held); i += os.Getpagesize() {
		held[i] = 1
	}
	second := measure(now.Add(manyFilesInterval))
	if second.Files <= first.Files {
		t.Errorf("%v %% of files after 100 more, %v before", second.Files, first.Files)
	}
	if after := own(); after <= before {
		t.Errorf("%v %% of memory after 64 MiB more, %v before", after, before)
	}
	runtime.KeepAlive(held)
}

func TestCPUSampler(t *testing.T) {
	root := t.TempDir()
	s := cpuSampler{group: cgroupStats{cgroup.Group{Root: root, Path: "/pod/edge"}}, tasks: root + "/task", share: 1}
	now, procs, last := testTime, float64(runtime.GOMAXPROCS(0)), CPUSample{}
	f := func(allowed, share float64) {
		t.Helper()
		burnCPU(t, 2*schedstatInterval)
		now = now.Add(time.Second)
		got := s.sample(now)
		if got.Allowed != allowed || got.Available != share*procs || got.Used < last.Used+2*schedstatInterval {
			t.Errorf("%+v after %+v, want %v CPUs and a share of %v", got, last, allowed, share)
		}
		last = got
	}
	f(procs, 1) // neither cgroups nor scheduler statistics
	writeGroup(t, root+"/pod/cpu.max", "25000 100000\n")
	writeGroup(t, root+"/pod/edge/cpu.max", "max 100000\n")
	writeGroup(t, root+"/task/1/schedstat", "100 0 3\n")
	writeGroup(t, root+"/task/2/schedstat", "200 100 7\n")
	f(0.25, 0.75)
	writeGroup(t, root+"/pod/cpu.max", "50000 100000\n") // the pod has been resized, and has a busy neighbor
	writeGroup(t, root+"/task/1/schedstat", "200 300 9\n")
	f(0.5, 0.25)
	proxytest.Must(t, os.RemoveAll(root+"/task/2"))
	f(0.5, 0.25)
}

// burnCPU spins until the process has used d of CPU time.
func burnCPU(t *testing.T, d time.Duration) {
	t.Helper()
	used := func() time.Duration {
		var u unix.Rusage
		proxytest.Must(t, unix.Getrusage(unix.RUSAGE_SELF, &u))
		return time.Duration(u.Utime.Nano() + u.Stime.Nano())
	}
	for until := used() + d; used() < until; {
		for x := range uint64(1 << 22) {
			sink += x
		}
	}
}

var sink uint64

// The size of /proc/self/fd agrees with the number of its entries.
func TestOpenFileCountsAgree(t *testing.T) {
	for range 1500 {
		f, err := os.Open(os.DevNull)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { f.Close() })
	}
	fast, slow := openFiles(), countFiles()
	if slow < 1500 || fast < slow-5 || fast > slow+5 {
		t.Errorf("%d open files by size, %d by name", fast, slow)
	}
}

// Above manyFiles, open files are counted only every manyFilesInterval.
func TestManyFilesAreCountedLessOften(t *testing.T) {
	m := &resourceSampler{open: manyFiles, counted: testTime}
	m.files(testTime.Add(4 * time.Second))
	if m.open != manyFiles {
		t.Error("many files are counted again after 4 s")
	}
	m.files(testTime.Add(manyFilesInterval))
	if m.open == manyFiles {
		t.Error("many files are not counted again after 5 s")
	}
}

func BenchmarkSampler(b *testing.B) {
	measure, now := newSampler(), testTime
	b.ReportAllocs()
	for b.Loop() {
		now = now.Add(time.Second)
		measure(now)
	}
}

func BenchmarkOpenFiles(b *testing.B) {
	for range 5000 {
		f, err := os.Open(os.DevNull)
		if err != nil {
			b.Fatal(err)
		}
		defer f.Close()
	}
	f := func(name string, count func() int) {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				count()
			}
		})
	}
	f("size", openFiles)
	f("names", countFiles)
}

var testTime = time.Date(2020, 2, 29, 12, 0, 0, 0, time.UTC)
