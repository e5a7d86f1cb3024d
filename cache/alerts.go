package cache

import (
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"weir/cache/internal/sharing"
	"weir/cache/media"
	"weir/proxy/alert"
)

const (
	// maxUnshared bounds the alerts about files that need the viewer's parameters.
	maxUnshared = 20
	// maxUnsharedBytes bounds the path and the query from which such an alert is made.
	maxUnsharedBytes = 4096
	// unsharedTTL is how long such an alert outlasts the last request that caused it.
	unsharedTTL = 10 * time.Minute
)

// unsharedFiles are the files of one group that viewers cannot share because of their parameters.
type unsharedFiles struct {
	sample      string   // the path of one
	parameters  []string // the names that the shared key leaves out
	since, last time.Time
}

// noteUnshared raises or prolongs the alert for a request with a full key, which the origin has accepted.
func (c *Cache) noteUnshared(a *fillRequest) {
	group, now := sharing.GroupOf(a.Key, a.Path), time.Now()
	if len(group)+len(a.Path)+len(a.ViewerQuery) > maxUnsharedBytes {
		return
	}
	if a.Class.IsManifest() || a.Class == media.EncryptionKey {
		return // they are small, and often personal
	}
	u, _ := c.hints.unshared.Get(group)
	if now.Sub(u.last) >= unsharedTTL {
		u = unsharedFiles{sample: strings.Clone(a.Path), parameters: c.ignoredNames(a.ViewerQuery), since: now}
	}
	u.last = now
	c.hints.unshared.Add(group, u)
}

// ignoredNames returns the sorted names of the parameters in query that -cache.ignore-query lists.
func (c *Cache) ignoredNames(query string) (names []string) {
	for parameter := range strings.SplitSeq(query, "&") {
		if name, _, _ := strings.Cut(parameter, "="); c.keys.Ignore.Has(name) {
			names = append(names, strings.Clone(name))
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// Alerts reports files that viewers do not share, and a slow disk.
func (c *Cache) Alerts() []alert.Alert {
	all := c.unsharedAlerts()
	if c.store.tiers.Disk == nil {
		return all
	}
	if slowness := c.store.tiers.Disk.Slowness(); slowness != "" {
		all = append(all, alert.Alert{
			Kind: alert.DiskSlow, Error: slowness, NeedsLog: true,
			Message: "the disk of the cache is slow; check its load and health, or move -cache.dir from " + c.opt.Dir,
		})
	}
	return all
}

// unsharedAlerts reports the files that are fetched per viewer because the origin needs their parameters. It advises no
// rule, since unkeyed would switch the origin's check off.
func (c *Cache) unsharedAlerts() (all []alert.Alert) {
	for _, u := range c.hints.unshared.Values() {
		options := c.optionsOf(u.sample)
		isSolved := len(slices.DeleteFunc(slices.Clone(u.parameters), options.unkeyed.Has)) == 0
		if isSolved || options.isBypassed || time.Since(u.last) >= unsharedTTL {
			continue
		}
		all = append(all, alert.Alert{Kind: alert.NotShared, Subject: u.sample, Since: u.since, Message: fmt.Sprintf(
			"viewers do not share the files %q, because the origin checks each viewer's parameters %q; to share "+
				"them, let the edge check viewers in its place, with signed URLs, JWT or an auth hook",
			dirOf(u.sample)+"*"+path.Ext(u.sample), strings.Join(u.parameters, ", "))})
	}
	return all
}
