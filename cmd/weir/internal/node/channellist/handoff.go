package channellist

import (
	"net/netip"
	"time"
)

// A LoadedList is the last good version of a list, as an upgrade hands it to the new process. Its JSON form is shared
// with other releases.
type LoadedList struct {
	Path     string
	Counts   EntryCounts
	Channels []string // their paths, in the order of the list
	Targets  []string // in the same order
	Server   netip.Addr
	LoadedAt time.Time
	Numbers  map[string]string
	Guides   []string
}

// Export returns the current version of each list.
func (l *Loader) Export() (all []LoadedList) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, li := range l.lists {
		s := li.current
		targets := make([]string, len(s.paths))
		for i, path := range s.paths {
			targets[i] = s.targets[path]
		}
		all = append(all, LoadedList{
			li.path, s.EntryCounts, s.paths, targets, s.server, li.loadedAt, s.numbers, s.guides,
		})
	}
	return all
}

// Import takes the result of Export. Call it before the first Configure, whose lists then have these channels until
// they have loaded.
func (l *Loader) Import(all []LoadedList) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, from := range all {
		s := &listSnapshot{
			EntryCounts: from.Counts, paths: from.Channels, server: from.Server,
			numbers: from.Numbers, guides: from.Guides,
			targets: make(map[string]string, len(from.Channels)),
		}
		for i := range min(len(from.Channels), len(from.Targets)) {
			s.targets[from.Channels[i]] = from.Targets[i]
		}
		li := &listState{listConfig: listConfig{path: from.Path}, current: s, loadedAt: from.LoadedAt}
		l.lists = append(l.lists, li)
	}
}
