package proxy

import (
	"context"
	"net/http"

	"weir/proxy/policy/search"
)

// Origins exposes the configuration and the health of the origins behind an Upstream.
type Origins interface {
	// Usable returns nil if any pool has an available origin.
	Usable() error
	// KeepsHost reports whether the viewer's Host header is sent to origins, so that responses may vary by it.
	KeepsHost() bool
	// Source reports whether a path has its own configured source URL. The viewer's query is then ignored.
	Source(path string) bool
	// Sources returns the paths that have their own source URL.
	Sources() []string
	// Always returns the paths of the live streams that are pulled even without viewers.
	Always() []string
	// Gone reports whether health checks or an agent consider the origin named by Link.Origin dead.
	Gone(origin string) bool
	// Others reports whether path has a healthy origin besides the origins that are named in than.
	Others(path string, than ...string) bool
	// IsLocal reports whether a path is served from a folder of this edge, as with a file:// origin.
	IsLocal(path string) bool
	// PoolOf returns the name of the group of HTTP origins that serve a path.
	PoolOf(path string) string
	// IsBucket reports whether those are private buckets, which see nothing of a viewer. It takes no lock.
	IsBucket(path string) bool
	// FollowPlaylist reports a live playlist that the cache has got from another edge, and so not from an origin.
	FollowPlaylist(req *http.Request, res *http.Response, text []byte)

	search.RTMPPools
	Placer
	ReachJudge
}

// A Placer lets the edges of a cluster agree on the origin of a live stream. The edge that owns a segment
// may never see its manifest, which may be personal or in another folder.
type Placer interface {
	// PlacementOf returns the origin of the manifest that req asks for, or of the live one that lists the file, or "".
	PlacementOf(req *http.Request) string
	// AdoptPlacement records what another edge's PlacementOf has returned. It returns false if req is for a segment
	// whose stream is being played from another origin.
	AdoptPlacement(req *http.Request, origin string) bool
}

// A ReachJudge knows which edges get nothing from a pool of origins, while other edges do.
type ReachJudge interface {
	// StandIns returns the edges that fetch in place of r.Edge, or nil unless that is cut off from the origins of r.
	StandIns(r OriginRoute) []string
	// UntilCutOff returns a context that is canceled when r has stand-ins. stop ends that, and reports whether it has
	// happened. The context lasts until the caller cancels ctx.
	UntilCutOff(ctx context.Context, r OriginRoute) (watched context.Context, stop func() (isCutOff bool))
}

// An OriginRoute leads from an edge to the origins of a path.
type OriginRoute struct {
	Edge   string // as in Holder
	Path   string
	IsHTTP bool // to its HTTP origins, and not to those of live streams
}

// NoOrigins is the Origins of an Upstream that has none.
type NoOrigins struct{}

var _ Origins = NoOrigins{}

func (NoOrigins) Usable() error                 { return nil }
func (NoOrigins) KeepsHost() bool               { return false }
func (NoOrigins) Source(string) bool            { return false }
func (NoOrigins) Sources() []string             { return nil }
func (NoOrigins) Always() []string              { return nil }
func (NoOrigins) Gone(string) bool              { return false }
func (NoOrigins) Others(string, ...string) bool { return false }
func (NoOrigins) IsLocal(string) bool           { return false }
func (NoOrigins) PoolOf(string) string          { return "" }
func (NoOrigins) IsBucket(string) bool          { return false }

func (NoOrigins) FollowPlaylist(*http.Request, *http.Response, []byte) {}
func (NoOrigins) PullsOverRTMP(string) bool                            { return false }
func (NoOrigins) OverlapOf(*http.Request, string) search.Overlap       { return search.NoOverlap }
func (NoOrigins) PlacementOf(*http.Request) string                     { return "" }
func (NoOrigins) AdoptPlacement(*http.Request, string) bool            { return true }
func (NoOrigins) StandIns(OriginRoute) []string                        { return nil }

func (NoOrigins) UntilCutOff(ctx context.Context, _ OriginRoute) (context.Context, func() bool) {
	return ctx, func() bool { return false }
}
