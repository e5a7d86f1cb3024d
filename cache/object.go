package cache

import (
	"net/http"
	"net/netip"
	"sync/atomic"
	"weak"

	"weir/cache/internal/media"
	"weir/cache/internal/rules"
	"weir/cache/internal/sharing"
	"weir/cache/internal/store"
	"weir/proxy/monitor/outcome"
)

// An object is a cached response, complete or still filling: its metadata and its body.
type object struct {
	store.Object
	store   *storage
	meta    atomic.Pointer[objectMetadata]
	headers [hitForms]atomic.Pointer[serializedHeader]
	// wholeHits counts the fast-path responses that pin the whole object.
	wholeHits atomic.Int32
	// mayBeLoading is set for an object from disk, which is in the table before its chunks and its deferred purges are.
	mayBeLoading atomic.Bool
	// mayBeUnparsed is set for an object from disk until isUnparsedManifest has found it to be none.
	mayBeUnparsed atomic.Bool
	wasRefused    atomic.Bool                                // see noteRefusal
	scope         atomic.Uint64                              // a check.Scope; see scopeOf
	text          atomic.Pointer[weak.Pointer[manifestText]] // see textOf
	// fillTrace is that of the fill that has created the object, while that reads the body.
	fillTrace atomic.Pointer[outcome.Trace]

	pending   pendingSlices
	responses atomic.Int32 // that have begun, if the object is sliced
	version   versionSearch

	// These are kept for an object that depends on a credential; see noteAccepted.
	firstClient       atomic.Pointer[netip.Addr]
	hasSeveralClients atomic.Bool
	isQueryTested     atomic.Bool
}

func newObject(s *storage, m *objectMetadata) *object {
	o := &object{store: s}
	o.meta.Store(m)
	o.Init(&s.tiers, o, m.Key+"\x00"+m.Variant)
	return o
}

var _ store.MetadataProvider = (*object)(nil)

// Record implements store.MetadataProvider.
func (o *object) Record() store.MetadataRecord { return o.meta.Load() }

// Ended implements store.MetadataProvider.
func (o *object) Ended(size int64) { o.update(func(m *objectMetadata) { m.Size = size }) }

// Weight implements store.MetadataProvider.
func (o *object) Weight() int64 {
	m := o.meta.Load()
	size := 1024 + 2*len(m.Key) + len(m.SharedID) + len(m.Query) + len(m.Host) + len(m.Variant) +
		16*(len(m.Tags)+len(m.Vary))
	return int64(size + headerWeight(m.Header) + headerWeight(m.Asks))
}

// headerWeight estimates the heap size of h in bytes.
func headerWeight(h http.Header) (size int) {
	for name, values := range h {
		size += 64 + len(name)
		for _, v := range values {
			size += 16 + len(v)
		}
	}
	return size
}

// Durable implements store.MetadataProvider. Live manifests are not written to disk, because they expire too soon.
func (o *object) Durable() bool {
	m := o.meta.Load()
	isLive := m.Class == media.LivePlaylist || m.Class == media.LiveMPD
	isFile := m.Status == http.StatusOK && sharing.DenialOf(m.Class, m.Status, m.Header) == sharing.NotDenied
	dependsOnQuery := m.SharedID != "" || m.NeedsQuery || m.checkedQuery() != m.keyedQuery()
	isOwnLink := m.Requester == sharing.ByOwner && sharing.MayHaveCredential(m.keyedQuery())
	return isFile && !m.hasCredentials() && !dependsOnQuery && !isOwnLink && !isLive && o.Lasting()
}

// Lasting implements store.MetadataProvider.
func (o *object) Lasting() bool {
	m := o.meta.Load()
	return m.Verdict.Fresh > 0 || rules.ConditionalHeader(m.Header) != nil
}

// Endless implements store.MetadataProvider.
func (o *object) Endless() bool { return o.meta.Load().mayBeBroadcast() }

// update atomically replaces the metadata with a changed copy, and returns that copy.
func (o *object) update(change func(m *objectMetadata)) *objectMetadata {
	for {
		old := o.meta.Load()
		m := *old
		change(&m)
		if o.meta.CompareAndSwap(old, &m) {
			if o.store.tiers.Disk != nil {
				o.store.tiers.Disk.Refresh(o.Record)
			}
			return &m
		}
	}
}

// matches reports whether a request with these headers selects this variant.
func (o *object) matches(req http.Header) bool {
	m := o.meta.Load()
	if !m.fitsScheme(sharing.IsForHTTPS(req)) {
		return false
	}
	return len(m.Vary) == 0 || rules.VariantOf(m.Vary, req) == m.Variant
}
