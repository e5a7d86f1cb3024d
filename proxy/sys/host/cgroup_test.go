package host

import (
	"slices"
	"testing"
)

func TestFind(t *testing.T) {
	f := func(groups, mounts, controller string, want Cgroup) {
		t.Helper()
		if got := find(groups, mounts, controller); got != want {
			t.Errorf("%s of %q: %+v, want %+v", controller, groups, got, want)
		}
	}
	const (
		one = "32 31 0:29 / /sys/fs/cgroup/cpu,cpuacct rw - cgroup cgroup rw,cpu,cpuacct\n" +
			"35 31 0:32 / /sys/fs/cgroup/memory rw,relatime shared:9 - cgroup cgroup rw,memory\n"
		two    = "41 22 0:38 / /sys/fs/cgroup rw,nosuid - cgroup2 cgroup2 rw,nsdelegate\n"
		both   = one + "41 31 0:38 / /sys/fs/cgroup/unified rw - cgroup2 cgroup2 rw\n"
		inside = "41 22 0:38 /docker/1 /sys/fs/cgroup ro - cgroup2 cgroup ro\n"
		hybrid = "4:memory:/docker/1\n3:cpu,cpuacct:/docker/2\n0::/x\n"
	)
	f("0::/system.slice/weir.service\n", two, "memory", Cgroup{false, "/sys/fs/cgroup", "/system.slice/weir.service"})
	f("0::/\n", two, "cpu", Cgroup{false, "/sys/fs/cgroup", "/"})
	f("0::/../../x\n", two, "cpu", Cgroup{false, "/sys/fs/cgroup", "/x"})
	f("0::/docker/1\n", inside, "memory", Cgroup{false, "/sys/fs/cgroup", "/"})
	f("0::/docker/1/a\n", inside, "memory", Cgroup{false, "/sys/fs/cgroup", "/a"})
	f("0::/docker/12\n", inside, "memory", Cgroup{false, "/sys/fs/cgroup", "/"})
	f(hybrid, both, "memory", Cgroup{true, "/sys/fs/cgroup/memory", "/docker/1"})
	f(hybrid, both, "cpu", Cgroup{true, "/sys/fs/cgroup/cpu,cpuacct", "/docker/2"})
	f(hybrid, both, "io", Cgroup{false, "/sys/fs/cgroup/unified", "/x"})
	f("1:name=systemd:/a:b\n0::/c:d", two, "memory", Cgroup{false, "/sys/fs/cgroup", "/c:d"})
	f("4:memory:/a\n", "", "memory", Cgroup{})
	f("", two, "memory", Cgroup{})
	f("nonsense\n::\n", "nonsense\n - \n", "memory", Cgroup{})
}

func TestDirs(t *testing.T) {
	if got, want := slices.Collect(Cgroup{Root: "/m", Path: "/a/b"}.Dirs()),
		[]string{"/m/a/b", "/m/a", "/m"}; !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
	for dir := range (Cgroup{}).Dirs() {
		t.Errorf("no group has %q", dir)
	}
}
