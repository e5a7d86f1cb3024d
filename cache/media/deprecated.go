package media

import (
	"net/http"
	"time"

	"weir/cache/keys"
	"weir/cache/rules"
)

// Deprecated: Use [VODPlaylist].
const StoredPlaylist = VODPlaylist

// Deprecated: Use [StaticMPD].
const StoredMPD = StaticMPD

// Deprecated: Use [EncryptionKey].
const Secret = EncryptionKey

// Deprecated: Use [ClassOfPath].
func Guess(name string) FileClass { return ClassOfPath(name) }

// Deprecated: Use [ParseBlockingReload].
func Blocking(query string) (msn int64, part int, skip string, ok bool) {
	return ParseBlockingReload(query)
}

// Deprecated: Use [FileClass.IsManifest].
func (cl FileClass) Lists() bool { return cl.IsManifest() }

// Deprecated: Use [FileClass.IsLive].
func (cl FileClass) GoesOn() bool { return cl.IsLive() }

// Deprecated: Use [IsContinuous].
func Endless(h http.Header) bool { return IsContinuous(h) }

// Deprecated: Use [AllowCORS].
func Expose(h http.Header) { AllowCORS(h) }

// Deprecated: Use [StripCORS].
func Unsite(h http.Header) { StripCORS(h) }

// Deprecated: Use [ReflectsOrigin].
func Reflects(h http.Header) bool { return ReflectsOrigin(h) }

// Deprecated: Use [AdjustVerdict].
func Verdict(
	c FileClass, m *PlaylistSummary, status int, v rules.Cacheability, blocked, live bool, target time.Duration,
) rules.Cacheability {
	return AdjustVerdict(c, m, status, v, blocked, live, target)
}

// Deprecated: Use [MinLiveTTL].
const PlainFloor = MinLiveTTL

// Deprecated: Use [MaxLiveTTL].
const PlainCap = MaxLiveTTL

// Deprecated: Use [TrimQuery].
func Bare(name string) string { return TrimQuery(name) }

// Deprecated: Use [StreamTracker].
type Streams = StreamTracker

// Deprecated: Use [NewStreamTracker].
func NewStreams(max int, limit int64) *StreamTracker { return NewStreamTracker(max, limit) }

// Deprecated: Use [StreamTracker.Update].
func (s *StreamTracker) Saw(name string, m *PlaylistSummary, now time.Time) playlistChange {
	return s.Update(name, m, now)
}

// Deprecated: Use [StreamTracker.Touch].
func (s *StreamTracker) Asked(name string, now time.Time) { s.Touch(name, now) }

// Deprecated: Use [StreamTracker.Lookup].
func (s *StreamTracker) Of(name string) *PlaylistSummary { return s.Lookup(name) }

// Deprecated: Use [StreamTracker.NextSegments].
func (s *StreamTracker) After(name string, n int) []keys.RequestTarget {
	return s.NextSegments(name, n)
}

// Deprecated: Use [StreamTracker.WasLive].
func (s *StreamTracker) Lived(name string) bool { return s.WasLive(name) }

// Deprecated: Use [StreamTracker.IsFrozen].
func (s *StreamTracker) Frozen(name string, now time.Time) bool { return s.IsFrozen(name, now) }

// Deprecated: Use [PlaylistSummary.Contains].
func (m *PlaylistSummary) Holds(msn int64, part int) bool { return m.Contains(msn, part) }

// Deprecated: Use [PlaylistSummary.SetLastModified].
func (m *PlaylistSummary) Dated(h http.Header, responseTime time.Time) {
	m.SetLastModified(h, responseTime)
}

// Deprecated: Use [PlaylistSummary.ValidSince].
func (m *PlaylistSummary) Since(now time.Time) time.Time { return m.ValidSince(now) }

// Preflight responds to a CORS preflight request. It returns false, having written nothing, if the request is not one.
//
// Deprecated: Use [SetPreflightHeaders].
func Preflight(w http.ResponseWriter, request http.Header) bool {
	if request["Origin"] == nil || request["Access-Control-Request-Method"] == nil {
		return false
	}
	SetPreflightHeaders(w.Header(), request)
	w.WriteHeader(http.StatusNoContent)
	return true
}

// Deprecated: Use [FileClass].
type Class = FileClass

// Deprecated: Use [PlaylistSummary].
type Playlist = PlaylistSummary
