// Package cgroup finds the control groups that this process is in (cgroups(7)): their files say how much of the machine
// it may use. On other systems than Linux there are none.
package cgroup

import (
	"iter"
	"os"
	"path"
	"strings"
)

// A Group is a control group, by where its files are.
type Group struct {
	V1         bool   // of version 1, whose files have other names
	Root, Path string // a mount point, and what is below it; "" for no group
}

// Of returns this process's group of a controller, such as "memory"; the zero Group if there is none.
func Of(controller string) Group {
	groups, _ := os.ReadFile("/proc/self/cgroup")
	mounts, _ := os.ReadFile("/proc/self/mountinfo")
	return find(string(groups), string(mounts), controller)
}

// find reads the two files. Where both versions are mounted, the controller is in version 1 if it has a line.
func find(groups, mounts, controller string) (g Group) {
	for line := range strings.Lines(groups) {
		f := strings.SplitN(strings.TrimSpace(line), ":", 3) // number:controllers:path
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

// mounted finds where a group is mounted: of a controller in version 1, or of version 2 without one (proc_pid_mountinfo(5)).
func findMount(mounts, controller, group string) Group {
	for line := range strings.Lines(mounts) {
		before, after, _ := strings.Cut(strings.TrimSpace(line), " - ")
		at, kind := strings.Fields(before), strings.Fields(after) // … root, mount point …; type, source, options
		if len(at) < 5 || len(kind) < 3 {
			continue
		}
		if controller == "" && kind[0] == "cgroup2" || controller != "" && kind[0] == "cgroup" && hasWord(kind[2], controller) {
			return Group{controller != "", at[4], relativePath(group, at[3])}
		}
	}
	return Group{}
}

// below is the path of a group from that which is mounted. A container sees its own group as the root of the mount,
// though its path may be that outside.
func relativePath(group, root string) string {
	rest, ok := strings.CutPrefix(group, strings.TrimSuffix(root, "/"))
	if !ok || rest != "" && rest[0] != '/' {
		return "/"
	}
	return path.Clean("/" + rest) // it climbs if the group is not below that of the namespace
}

func hasWord(list, word string) bool { return strings.Contains(","+list+",", ","+word+",") }

// Dirs are the group's folder and those of the groups that it is in, up to the mount point. Some may not be there.
func (g Group) Dirs() iter.Seq[string] {
	return func(yield func(string) bool) {
		for p := g.Path; p != "" && yield(path.Join(g.Root, p)) && p != "/"; {
			p = path.Dir(p)
		}
	}
}
