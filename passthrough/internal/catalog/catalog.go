// Package catalog knows what is configured: it parses -origin and -source into entries, and a [Catalog] maps paths to
// their sources. It knows nothing of connections or health, which belong to package origin.
package catalog

import (
	"errors"
	"maps"
	"path"
	"slices"
	"strings"
	"sync"

	"weir/proxy/config/source"
	"weir/proxy/sys/udp"
)

// A Catalog holds the sources: those of -source, those of channel lists, and the multicast groups that viewers may
// request by address, in that order of precedence. It is safe for concurrent use, and takes no other lock.
//
// A channel list may have hundreds of thousands of sources, of which a few are watched. A listed source is therefore
// only a string until ParseListed is called for it.
type Catalog struct {
	groups Groups

	mu         sync.Mutex
	configured map[string]*Entry // the first entry of each -source, by path
	listed     map[string]string // the targets of listed sources, by path
	lists      []source.List     // where those come from
	sorted     []string          // the keys of configured and listed; built on demand by Paths
}

// New returns a catalog that has no sources but the given groups.
func New(groups Groups) *Catalog { return &Catalog{groups: groups, configured: map[string]*Entry{}} }

// SetConfigured replaces the configured sources with those among entries.
func (c *Catalog) SetConfigured(entries []*Entry) {
	configured := map[string]*Entry{}
	for _, e := range entries {
		if e.Source != "" && e.Rank == 0 {
			configured[e.Source] = e
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.configured, c.sorted = configured, nil
}

// SetSource replaces the entries of the configured source at path. Without any, it removes the source.
func (c *Catalog) SetSource(path string, entries []*Entry) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.configured, path)
	if len(entries) > 0 {
		c.configured[path] = entries[0]
	}
	c.sorted = nil
}

// SetListed replaces the listed sources, and returns the targets that it had before. targets maps canonical paths to
// URL#options, and must not be modified afterward. Each of lists describes the targets directly below its path.
func (c *Catalog) SetListed(targets map[string]string, lists []source.List) (before map[string]string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	before = c.listed
	c.listed, c.lists, c.sorted = targets, lists, nil
	return before
}

// IsEmpty reports whether there is neither a configured nor a listed source.
func (c *Catalog) IsEmpty() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.configured) == 0 && len(c.listed) == 0
}

// Has reports whether path has a configured or a listed source.
func (c *Catalog) Has(path string) bool { return c.Target(path) != "" }

// Target returns the URL and options of the source at path, credentials included, or "" if there is none.
func (c *Catalog) Target(path string) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	if e := c.configured[path]; e != nil {
		_, target, _ := strings.Cut(e.Raw, "=")
		return target
	}
	return c.listed[path]
}

// Paths returns the paths of the configured and listed sources, sorted.
func (c *Catalog) Paths() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.sorted == nil {
		c.sorted = slices.AppendSeq(slices.Collect(maps.Keys(c.configured)), maps.Keys(c.listed))
		slices.Sort(c.sorted)
		c.sorted = slices.Compact(c.sorted)
	}
	return slices.Clone(c.sorted)
}

// Always returns the sorted paths of the sources that are pulled even without viewers.
func (c *Catalog) Always() (paths []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for path, e := range c.configured {
		if e.Always {
			paths = append(paths, path)
		}
	}
	slices.Sort(paths)
	return paths
}

// Group returns the multicast group that path names, if it is allowed and no source has that path.
func (c *Catalog) Group(path string) (udp.ListenConfig, bool) {
	group, ok := c.groups.lookup(path)
	return group, ok && !c.Has(path)
}

// IsForbiddenGroup reports whether path names a multicast group that is not allowed.
func (c *Catalog) IsForbiddenGroup(path string) bool {
	canonical, _, isGroup := udp.ParseUDPXYPath(path)
	_, isAllowed := c.groups.lookup(canonical)
	return isGroup && !isAllowed
}

// Lists returns the channel lists. The caller must not modify them.
func (c *Catalog) Lists() []source.List {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.lists
}

// Listed returns the target of the source at channel and its list, or zero values unless it comes from a channel list.
func (c *Catalog) Listed(channel string) (target string, list source.List) {
	c.mu.Lock()
	defer c.mu.Unlock()
	target = c.listed[channel]
	if target == "" || c.configured[channel] != nil {
		return "", list
	}
	for _, l := range c.lists {
		if l.Path == path.Dir(channel) {
			return target, l
		}
	}
	return target, list
}

// ParseListed returns the entries of the listed source at path, or nil if there is none. They have no health checks.
// It may read files.
func (c *Catalog) ParseListed(path string) ([]*Entry, error) {
	target, list := c.Listed(path)
	if target == "" {
		return nil, nil
	}
	entries, problems := parseSource(source.Entry(path, target))
	if len(problems) > 0 {
		return nil, errors.Join(problems...)
	}
	for _, e := range entries {
		e.listedTarget, e.ListServer, e.Always, e.Probe.Kind = target, list.Server, false, "off"
		e.HasListLimit = list.MaxPulls > 0
		if e.HasListLimit && e.Variants == 0 {
			e.Variants = 1
		}
	}
	return entries, nil
}

// IsCurrent reports whether ParseListed would still return an entry like e.
func (c *Catalog) IsCurrent(e *Entry) bool {
	target, list := c.Listed(e.Source)
	return target == e.listedTarget && list.Server == e.ListServer
}
