package origin

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"os"
	"slices"

	"weir/passthrough/internal/catalog"
	"weir/passthrough/internal/folder"
	"weir/passthrough/internal/httpclient"
	"weir/proxy"
	"weir/proxy/config/pathrule"
	"weir/proxy/monitor/outcome"
	"weir/proxy/policy/search"
)

// IsLocal reports whether only local folders serve an HTTP path. Its files are then not cached, and do not count toward
// the uplink. IsLocal takes no lock.
func (b *Balancer) IsLocal(path string) bool { return b.table.foldersAt(path).isLocal }

// IsBucket reports whether the only servers of an HTTP path are private buckets, which see nothing of a viewer. It
// takes no lock.
func (b *Balancer) IsBucket(path string) bool { return b.table.foldersAt(path).isBucket }

// FallbackOf returns the path of the page that replaces a 404 for an HTTP path, or "". It takes no lock.
func (b *Balancer) FallbackOf(path string) string {
	for _, o := range b.table.foldersAt(path).origins {
		if o.Fallback != "" {
			return o.FallbackPath(path)
		}
	}
	return ""
}

// PoolOf returns the name of the origins that serve an HTTP path.
func (b *Balancer) PoolOf(path string) string {
	b.table.mu.Lock()
	defer b.table.mu.Unlock()
	if p := b.table.pool(httpProtocol, path); p != nil {
		return p.id
	}
	return ""
}

// A folderSet holds the folders that have the prefix of an HTTP pool. They are no mirrors of its servers, and so take
// no part in balancing or the search.
type folderSet struct {
	pool     *pool
	origins  []*origin // in the configured order
	isLocal  bool      // the pool has no servers
	isBucket bool      // it has only buckets and folders
}

func (t *originTable) foldersAt(path string) (set folderSet) {
	if sets := t.folders.Load(); sets != nil {
		set, _ = sets.Lookup(cmp.Or(path, "/"))
	}
	return set
}

// indexFolders updates t.folders. t.mu must be held.
func (t *originTable) indexFolders() {
	hasBuckets := slices.ContainsFunc(t.pools, (*pool).isBucket)
	all := slices.DeleteFunc(t.allLocked(), func(o *origin) bool { return !o.IsFolder() })
	if len(all) == 0 && !hasBuckets {
		t.folders.Store(nil)
		return
	}
	sets := &pathrule.Table[folderSet]{}
	for prefix, p := range t.poolsOf(httpProtocol).All() {
		isOutside := func(o *origin) bool { return !slices.Contains(p.configs, o.Entry) }
		sets.Set(prefix, folderSet{p, slices.DeleteFunc(slices.Clone(all), isOutside), p.isLocal(), p.isBucket()})
	}
	t.folders.Store(sets)
}

// folderFor returns the folder that can respond to req, or nil. If isBackup is set, the servers are asked first.
func (t *originTable) folderFor(req *http.Request, path string) (found *origin, isBackup bool) {
	set := t.foldersAt(path)
	if set.isLocal && len(set.origins) == 1 {
		return set.origins[0], false
	}
	isOpenRead := isGetOrHead(req) && req.URL.Host == ""
	for _, o := range set.origins {
		switch {
		case !isOpenRead || !folder.Has(o.Folder, o.HTTPURL(req.URL).Path):
		case !o.IsBackup() && !o.isDrained():
			return o, false
		case found == nil:
			found = o
		}
	}
	if set.isLocal {
		return cmp.Or(found, set.origins[0]), false
	}
	return found, found != nil && t.anyUsable(set.pool, selectionCriteria{protocol: httpProtocol, path: path}) != nil
}

func (o *origin) isDrained() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.agent.isDraining()
}

// readFolder returns the response of the folder o, which costs none of the request's attempts.
func (hr *httpRouter) readFolder(
	req *http.Request, opts proxy.FetchOptions, o *origin, path string,
) (httpAttempt, error) {
	replacesServers := (o.IsBackup() || o.isDrained()) && !hr.table.foldersAt(path).isLocal
	ctx := req.Context()
	rr := &retryableRequest{router: hr, req: req, opts: opts, body: httpclient.NewRetryableBody(nil)}
	rr.hardTimeout = rr.headerTimeout()
	a := rr.attempt(ctx, o, httpclient.Limits{})
	if a.err != nil {
		return a, rr.failure()
	}
	if replacesServers { // once they are back, they may refuse the file
		a.res.Header.Set("Cache-Control", "no-store")
	}
	outcome.TraceOf(ctx).SetSupplier(o.name, false)
	hr.recorder.recordSuccess(o)
	return a, nil
}

// isRefusal reports whether a server may have denied the viewer access. A private bucket does not see the viewer.
func (rr *retryableRequest) isRefusal(a httpAttempt) bool {
	answer := rr.answerOf(a)
	if answer.Verdict == search.Lacks && a.o.Bucket == nil {
		return answer.Status == http.StatusForbidden || rr.budget.DoubtsLack()
	}
	isRateLimited := answer.Status == http.StatusTooManyRequests && a.o.Bucket == nil
	return isRateLimited || answer.Verdict == search.Refuses
}

func (p *pool) isLocal() bool {
	return !slices.ContainsFunc(p.configs, func(e *catalog.Entry) bool { return !e.IsFolder() })
}

func (p *pool) isBucket() bool {
	seesViewers := func(e *catalog.Entry) bool { return !e.IsFolder() && e.Bucket == nil }
	return !p.isLocal() && !slices.ContainsFunc(p.configs, seesViewers)
}

// serverPools returns the pools that count for readiness. Folders do not, since they are always up. t.mu must be held.
func (t *originTable) serverPools() []*pool {
	return slices.DeleteFunc(slices.Clone(t.pools), (*pool).isLocal)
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
