package cache

import (
	"context"
	"path"
	"time"

	"weir/cache/media"
	"weir/proxy"
	"weir/proxy/playlist"
)

// In a cluster one edge owns each object, and the others fill from it. So an origin is
// asked once by all of them, and what is asked for often is stored by each.
//
// What a playlist says is of use to the edge that has its segments, so all that is in
// one folder has one owner; large files that come many to a folder are owned one by
// one. Requests for one viewer only go to the origin from here.
//
// An edge that is asked by another asks the origin. It does so only if it takes itself
// for the owner: else two that see another cluster could come to wait for each other.

// purgeRest is for how long after a purge nothing is shared: gossip may not have
// reached the owner yet, and its copy must not come back. It is what gossip takes, and
// a second until it is told, and then some.
const purgeSettleDelay = 5 * time.Second

// ownedBy is the key that Peers.Owner is asked about.
func ownerKey(name string) string {
	if k := playlist.Of(name); k.IsManifest() || k.IsStreamResource() {
		name = path.Dir(name)
	}
	return "cache:" + name
}

// throughOwner returns a context that lets the owner of what a fill is for be asked.
func (c *Cache) withOwner(ctx context.Context, a *fillRequest) context.Context {
	if a.fromPeer || !a.isAnonymous() || len(a.viewer.extra)+len(a.viewer.credentials) > 0 || a.class == media.EncryptionKey || time.Since(time.Unix(0, c.purges.lastPurge.Load())) < purgeSettleDelay {
		return ctx
	}
	return proxy.WithSharedKey(ctx, ownerKey(a.path))
}

// secondHand refuses a peer who asks for what is not this edge's.
func (v *viewerRequest) rejectIfNotOwner() bool {
	if !v.isFromPeer() {
		return false
	}
	if _, self := v.c.env.Peers.Owner(ownerKey(v.req.URL.Path)); self {
		return false
	}
	v.fail(&proxy.Refusal{Reason: proxy.PeerChain})
	return true
}
