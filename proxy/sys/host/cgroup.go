package host

// This file locates the control groups of this process (cgroups(7)), and reads their limits. On systems other
// than Linux it finds none.

import (
	"iter"
	"os"
	"path"
	"strings"
)

// A Cgroup is the location of a cgroup in the file system.
type Cgroup struct {
	V1         bool   // cgroup v1, whose files have other names
	Root, Path string // mount point, and the path below it; "" if there is no group
}

// CgroupOf returns this process's cgroup for a controller, such as "memory", or the zero Cgroup if there is none.
func CgroupOf(controller string) Cgroup {
	groups, _ := os.ReadFile("/proc/self/cgroup")
	mounts, _ := os.ReadFile("/proc/self/mountinfo")
	return find(string(groups), string(mounts), controller)
}

// find parses the contents of /proc/self/cgroup and /proc/self/mountinfo. If both versions are mounted, a controller
// with a v1 line belongs to v1.
func find(groups, mounts, controller string) (g Cgroup) {
	for line := range strings.Lines(groups) {
		f := strings.SplitN(strings.TrimSpace(line), ":", 3) // hierarchy-ID:controllers:path
		if len(f) < 3 {
			continue
		}
		switch {
		case hasWord(f[1], controller):
			if v1 := findMount(mounts, controller, f[2]); v1.Path != "" {
				return v1
			}
		case f[0] == "0" && f[1] == "":
			g = findMount(mounts, "", f[2])
		}
	}
	return g
}

// findMount finds the v1 mount of controller, or the v2 mount if controller is empty (proc_pid_mountinfo(5)).
func findMount(mounts, controller, group string) Cgroup {
	for line := range strings.Lines(mounts) {
		before, after, _ := strings.Cut(strings.TrimSpace(line), " - ")
		at, kind := strings.Fields(before), strings.Fields(after) // … root, mount point …; type, source, options
		if len(at) < 5 || len(kind) < 3 {
			continue
		}
		if controller == "" && kind[0] == "cgroup2" ||
			controller != "" && kind[0] == "cgroup" && hasWord(kind[2], controller) {
			return Cgroup{controller != "", at[4], relativePath(group, at[3])}
		}
	}
	return Cgroup{}
}

// relativePath returns the path of a cgroup relative to the root of the cgroup mount. In a container, that root is the
// container's own cgroup, while group may be the full path on the host.
func relativePath(group, root string) string {
	rest, ok := strings.CutPrefix(group, strings.TrimSuffix(root, "/"))
	if !ok || rest != "" && rest[0] != '/' {
		return "/"
	}
	return path.Clean("/" + rest) // it has ".." if the group is outside the cgroup namespace
}

func hasWord(list, word string) bool { return strings.Contains(","+list+",", ","+word+",") }

// Dirs yields the directories of the cgroup and its ancestors, up to the mount point. Some may not exist.
func (g Cgroup) Dirs() iter.Seq[string] {
	return func(yield func(string) bool) {
		for p := g.Path; p != "" && yield(path.Join(g.Root, p)) && p != "/"; {
			p = path.Dir(p)
		}
	}
}
