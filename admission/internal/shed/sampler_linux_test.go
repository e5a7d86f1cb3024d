package shed

import (
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"weir/proxy/proxytest"
	"weir/proxy/sys/host"
)

// writeGroup writes a file in a fake cgroup hierarchy.
func writeGroup(t *testing.T, name, text string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(name), 0o700); err != nil {
		t.Fatal(err)
	}
	proxytest.Must(t, os.WriteFile(name, []byte(text), 0o600))
}

// The sampler follows a limit that changes.
func TestResizedCgroup(t *testing.T) {
	root := t.TempDir()
	s, g := resourceSampler{totalMemory: 1000}, host.Cgroup{Root: root, Path: "/"}
	writeGroup(t, root+"/memory.current", "100\n")
	for limit, want := range map[string]float64{"400\n": 25, "200\n": 50} {
		writeGroup(t, root+"/memory.max", limit)
		if got := s.memory(g); got != want {
			t.Errorf("%v %% of %q, want %v", got, limit, want)
		}
	}
}

// The sampler reflects the open files and memory that this process adds.
func TestSamplerMeasuresProcess(t *testing.T) {
	debug.FreeOSMemory() // otherwise the allocation below may reuse resident pages
	measure, now := newSampler(), time.Now()
	own := func() float64 { // measure RSS, since other processes affect the cgroup
		m := resourceSampler{totalMemory: totalMemory()}
		return m.memory(host.Cgroup{})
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
	s := cpuSampler{group: host.Cgroup{Root: root, Path: "/pod/edge"}}
	now, last := testTime, CPUSample{}
	f := func(allowed float64) {
		t.Helper()
		const work = 10 * time.Millisecond
		burnCPU(t, work)
		now = now.Add(time.Second)
		got := s.sample(now)
		if got.Allowed != allowed || got.Used < last.Used+work {
			t.Errorf("%+v after %+v, want %v CPUs", got, last, allowed)
		}
		last = got
	}
	f(float64(runtime.GOMAXPROCS(0)))
	writeGroup(t, root+"/pod/cpu.max", "25000 100000\n")
	writeGroup(t, root+"/pod/edge/cpu.max", "max 100000\n")
	f(0.25)
	writeGroup(t, root+"/pod/cpu.max", "50000 100000\n") // the pod has been resized
	f(0.5)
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
