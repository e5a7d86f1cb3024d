package cache

import (
	"net/http"
	"net/netip"
	"path"
	"strings"
	"time"

	"weir/cache/internal/sharing"
	"weir/cache/keys"
	"weir/proxy"
	"weir/proxy/format/playlist"
	"weir/proxy/policy/verdict"
)

// In a cluster, one edge owns each object and the others fill from it. The origin thus gets one request per object, and
// every edge caches the popular objects.
//
// A playlist is most useful to the edge that has its segments, so playlists and segments are owned per directory. Large
// files are owned individually, because one directory may hold many. Private requests go directly to the origin.
//
// An edge serves a peer only if it considers itself the owner, and then fetches from the origin or a previous owner's
// cache. Otherwise two edges with different views of the cluster could wait for each other.

// purgeSettleDelay is how long after a purge this edge fetches directly from the origin instead of from the edge that
// owns an object, which may not have purged its copy yet. It covers the one-second send interval and the gossip delay,
// with a margin.
const purgeSettleDelay = 5 * time.Second

// ownerKey returns the string that Peers.Owner uses to choose which edge of the cluster fetches a path from the origin.
func ownerKey(name string) string {
	if k := playlist.Of(name); k.IsManifest() || k.IsStreamResource() {
		name = path.Dir(name)
	}
	return "cache:" + name
}

// ownerKeyOf is like ownerKey, but gives a growing file to the owner of its manifest, which knows the listed ranges.
func (c *Cache) ownerKeyOf(k keys.Key, name string) string {
	id, _, _ := strings.Cut(k.ID, rangeSeparator)
	if key, ok := c.live.OwnerKeyOf(id); ok {
		return key
	}
	return ownerKey(name)
}

// routeOf returns the options that route a fill through the owning edge, if the response can be shared between edges.
func (c *Cache) routeOf(a *fillRequest) proxy.FetchOptions {
	if a.IsMadeOwn && !a.CanUsePeer() {
		return proxy.FetchOptions{RelayKey: ownerKey(a.Path)}
	}
	if !a.CanUsePeer() || time.Since(time.Unix(0, c.purges.lastPurge.Load())) < purgeSettleDelay {
		return proxy.FetchOptions{}
	}
	if a.IsForLeader() {
		if until, _ := c.hints.directUntil.Get(groupClientOf(a)); time.Now().Before(until) {
			return proxy.FetchOptions{}
		}
	}
	return proxy.FetchOptions{SharedKey: c.ownerKeyOf(a.Key, a.Path)}
}

// A groupClient is a viewer of the files of one sharing.GroupOf.
type groupClient struct {
	addr               netip.Addr
	group, credentials string
}

func groupClientOf(a *fillRequest) groupClient {
	credentials := a.Key.Query
	if a.IsChecked() {
		credentials = a.Credentials()
	}
	return groupClient{a.Client, sharing.GroupOf(a.Key, a.Path), credentials}
}

// sendFill sends req, which is for a. An origin that ignores X-Forwarded-For may have bound the viewer's session to the
// address of this edge. If it denies the owner, this edge therefore makes the viewer's fills itself for a while.
func (c *Cache) sendFill(a *fillRequest, req *http.Request, opts proxy.FetchOptions) (*http.Response, error) {
	res, err := c.roundTrip(req, opts)
	if err != nil || sharing.DenialOf(a.Class, res.StatusCode, res.Header) != sharing.Denied {
		return res, err
	}
	if !c.isFromOwner(opts, res) || !a.IsForLeader() || opts.Attempts.Left() <= 1 {
		return res, nil
	}
	closeBody(res)
	c.hints.directUntil.Add(groupClientOf(a), time.Now().Add(verdict.TTL))
	opts.SharedKey = ""
	return c.roundTrip(req.Clone(req.Context()), opts)
}

// rejectIfNotOwner rejects a peer's request for an object that this edge does not own, and reports whether it did. An
// edge that is in line to own the object accepts it, because the peer may have noticed the owner's failure first.
func (v *viewerRequest) rejectIfNotOwner() bool {
	if !v.isFromPeer() {
		return false
	}
	if m := v.c.env.Neighbors.Membership; m != nil && m.CanOwn() {
		return false
	}
	if _, self := v.c.env.Peers.Owner(v.c.ownerKeyOf(v.sharedKey, v.req.URL.Path)); self {
		return false
	}
	v.fail(&proxy.Refusal{Reason: proxy.PeerChain})
	return true
}

// rejectIfPlacedElsewhere rejects a peer's request for a segment if the peer has its manifest from another origin than
// this edge, and reports whether it did. The peer then fills from its own origin.
func (v *viewerRequest) rejectIfPlacedElsewhere() bool {
	origin := v.req.Header.Get(proxy.PlacementHeader)
	delete(v.req.Header, proxy.PlacementHeader)
	placements := v.c.env.Origins
	switch {
	case !v.isFromPeer():
	case playlist.Of(v.req.URL.Path).IsManifest():
		v.placements = placements
		if placements.PlacementOf(v.req) == "" {
			placements.AdoptPlacement(v.req, origin)
		}
	case !placements.AdoptPlacement(v.req, origin):
		v.fail(&proxy.Refusal{Reason: proxy.PeerChain})
		return true
	}
	return false
}
