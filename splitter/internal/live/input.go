package live

import (
	"strings"
	"time"

	"weir/proxy"
)

// Publishing is what a Registry must know of the paths that accept publishers. Package publish implements it.
type Publishing interface {
	// HasPublisher reports whether an encoder publishes path, or a member of its ladder, at any edge.
	HasPublisher(path string) bool
	// IgnoresQuery reports whether all queries of path name the same stream, because origins do not serve it.
	IgnoresQuery(path string) bool
	// IsFallbackOnly reports whether path can only show the fallback of its prefix, and has never had a publisher. A
	// client may have invented it.
	IsFallbackOnly(path string) bool
	// Alias returns what stands for path if its name may be the key of a forwarded publisher, or else "".
	Alias(path string) string
	// PublishedPaths returns the paths that have a publisher at this edge.
	PublishedPaths() []string
	// PublishedSince returns when the only publisher of path at this edge has connected, or the zero time.
	PublishedSince(path string) time.Time
	// UpstreamOf returns where the feed of k is pulled from, and its neighbors, or nil for those of RegistryConfig.
	UpstreamOf(k StreamKey) (proxy.Upstream, proxy.Neighbors)
}

// noPublishing is the Publishing of a registry that only pulls.
type noPublishing struct{}

func (noPublishing) HasPublisher(string) bool        { return false }
func (noPublishing) IgnoresQuery(string) bool        { return false }
func (noPublishing) IsFallbackOnly(string) bool      { return false }
func (noPublishing) Alias(string) string             { return "" }
func (noPublishing) PublishedPaths() []string        { return nil }
func (noPublishing) PublishedSince(string) time.Time { return time.Time{} }

func (noPublishing) UpstreamOf(StreamKey) (proxy.Upstream, proxy.Neighbors) {
	return nil, proxy.Neighbors{}
}

// inputQuery begins the query of an input.
const inputQuery = "weir-input="

// InputKey returns the key of the input with the given name at path. An input is a hidden feed that supplies the feed
// of its path: a publisher, or the fallback. Only that feed and other edges read it. It appears in no status, metric or
// event.
func InputKey(path, name string) StreamKey { return StreamKey{path, inputQuery + name} }

// IsInput reports whether k is a result of InputKey.
func (k StreamKey) IsInput() bool { return strings.HasPrefix(k.Query, inputQuery) }

// IsReserved reports whether path belongs to a channel, a ladder or a configured source, and so refuses publishers. A
// source that is marked as their fallback does not reserve its path.
func (r *Registry) IsReserved(path string) bool {
	return r.isChannel(path) || r.IsLadder(path) || r.IsSource(path) && !r.sourceConfig(path).Fallback
}

func (r *Registry) isChannel(path string) bool {
	if r.cfg.Channel == nil {
		return false
	}
	_, up := r.cfg.Channel(path)
	return up != nil
}

// HasPublisher reports whether an encoder publishes path at any edge. Its stream then wins over those of origins.
func (r *Registry) HasPublisher(path string) bool { return r.cfg.Publishing.HasPublisher(path) }

// IsFallbackOnly is Publishing.IsFallbackOnly. The lists that viewers get leave such a path out.
func (r *Registry) IsFallbackOnly(path string) bool { return r.cfg.Publishing.IsFallbackOnly(path) }

// Alias is Publishing.Alias. The lists that viewers get leave out a path that has one.
func (r *Registry) Alias(path string) string { return r.cfg.Publishing.Alias(path) }

// WatchState returns the state, and a channel that is closed when it changes.
func (f *Feed) WatchState() (FeedState, <-chan struct{}) {
	state, _, changed := f.watchState()
	return state, changed
}
