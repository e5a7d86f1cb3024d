package origin

import (
	"errors"
	"fmt"
	"os"
	"slices"

	"weir/passthrough/internal/catalog"
	"weir/proxy/pathrule"
	"weir/proxy/search"
)

var _ search.LocalFiles = (*Balancer)(nil)

// IsLocal reports whether only local folders serve an HTTP path. Its files are then not cached, and do not count toward
// the uplink. IsLocal takes no lock.
func (b *Balancer) IsLocal(path string) bool {
	pools := b.table.localPools.Load()
	if pools == nil {
		return false
	}
	isLocal, _ := pools.Lookup(path)
	return isLocal
}

// indexFolders updates localPools. t.mu must be held.
func (t *originTable) indexFolders() {
	if !slices.ContainsFunc(t.pools, (*pool).isLocal) {
		t.localPools.Store(nil)
		return
	}
	pools := &pathrule.Table[bool]{}
	for prefix, p := range t.poolsOf(httpProtocol).All() {
		pools.Set(prefix, p.isLocal())
	}
	t.localPools.Store(pools)
}

func (p *pool) isLocal() bool {
	return !slices.ContainsFunc(p.configs, func(e *catalog.Entry) bool { return !e.IsFolder() })
}

// serverPools returns copies of the pools without their folders, which are always up and so say nothing about
// readiness. t.mu must be held.
func (t *originTable) serverPools() (all []*pool) {
	for _, p := range t.pools {
		if !p.isLocal() {
			servers := slices.DeleteFunc(slices.Clone(p.origins), func(o *origin) bool { return o.IsFolder() })
			all = append(all, &pool{protocol: p.protocol, path: p.path, origins: servers})
		}
	}
	return all
}

// FolderWarnings describes the file:// origins that cannot be opened now.
func (o Options) FolderWarnings() (all []string) {
	entries, _ := catalog.ParseOrigins(o.Origins) // Validate reports it
	for _, e := range entries {
		if e == nil || !e.IsFolder() {
			continue
		}
		if _, err := os.Stat(e.Folder + "/."); err != nil { // the dot needs the permission to enter it
			all = append(all, fmt.Sprintf("-origin file://%s serves nothing for now: %v", e.Folder, errors.Unwrap(err)))
		}
	}
	return all
}

// Folders returns the directories of the file:// origins for each prefix of an HTTP pool, which may have none.
func (o Options) Folders() map[string][]string {
	all := map[string][]string{}
	entries, _ := catalog.ParseOrigins(o.Origins) // Validate reports it
	for _, e := range entries {
		if e == nil || e.Protocol() != "http" {
			continue
		}
		for _, prefix := range e.Paths {
			folders := all[prefix]
			if e.IsFolder() {
				folders = append(folders, e.Folder)
			}
			all[prefix] = folders
		}
	}
	return all
}
