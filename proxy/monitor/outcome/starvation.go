package outcome

import (
	"net/http"
	"slices"
	"strings"
	"time"

	"weir/proxy"
	"weir/proxy/format/playlist"
)

// starvationDelay is how long the players of a stream must have asked in vain. DASH players often request a segment too
// early, by up to its duration.
const starvationDelay = 15 * time.Second

// A starvation counts the errors that the players of a stream have got since any of its viewers last got media.
type starvation struct {
	failureCount
	first, last time.Time
	hasManifest bool // one has been served since the last error
	isForAll    bool // an error has not been about one viewer's credentials
}

// isEvident reports whether the stream needs an alert. A single player that is denied may have an expired link.
func (s *starvation) isEvident() bool {
	isLasting := s.total >= minFailures && s.last.Sub(s.first) >= starvationDelay
	return isLasting && (s.isForAll || len(s.clients) > 1)
}

// countUnserved counts a request that has got an error, if it is from a player that has been served.
func (m *symptomMonitor) countUnserved(r *Record) {
	v, kind := r.Viewer, playlist.Of(r.Viewer.Path)
	if v.Protocol != "http" || !isPlayed(kind) {
		return
	}
	stream, isPlaying := m.streamOf(v)
	isGone := kind.IsManifest() && (r.Status == http.StatusNotFound || r.Status == http.StatusGone)
	isGoneAtOrigin := isGone && r.Reason == OriginStatus
	if isGoneAtOrigin && isPlaying && m.noteGone != nil {
		m.noteGone(v.Path)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	s := m.starving[stream]
	wasPlaying := s != nil && slices.Contains(s.clients, v.Addr.Addr()) // a refused player loses its slot
	switch {
	case !isPlaying && !wasPlaying, s == nil && len(m.starving) >= maxWatched:
		return
	case isGone: // the event has ended
		m.endStarvation(stream)
		return
	case s == nil:
		s = &starvation{first: time.Now()}
		m.starving[strings.Clone(stream)] = s
		m.updateWatching()
	}
	s.add(r)
	s.last = time.Now()
	hasValidLink := s.hasManifest && !kind.IsManifest() && v.Query == ""
	isFileDenied := hasValidLink && r.Reason == OriginStatus // the edge denies a player that drops its cookie
	s.isForAll = s.isForAll || !isDenial(r.Status) || isFileDenied
	s.hasManifest = false
}

// isPlayed reports whether a player cannot go on without a file of kind k.
func isPlayed(k playlist.Kind) bool {
	isMedia := k.IsStreamResource() && k != playlist.Caption
	return isMedia || k.IsManifest() || k == playlist.Numbered
}

func isDenial(status int) bool {
	return status < http.StatusInternalServerError && status != http.StatusNotFound && status != StatusClosed
}

// feed records that a viewer of a stream has been served. A segment may have any extension. m.mu must be held.
func (m *symptomMonitor) feed(stream string, v *proxy.Viewer) {
	s := m.starving[stream]
	if s == nil {
		return
	}
	switch playlist.Of(v.Path) {
	case playlist.Playlist, playlist.MPD:
		s.hasManifest = true
	case playlist.Init, playlist.Key, playlist.Caption, playlist.Page:
	default:
		m.endStarvation(stream)
	}
}

func (m *symptomMonitor) endStarvation(stream string) {
	delete(m.starving, stream)
	m.updateWatching()
}

// starvedStreams returns the findings for the streams that have no other. It forgets those whose players have stopped
// asking. m.mu must be held.
func (m *symptomMonitor) starvedStreams(now time.Time) (all []finding) {
	for stream, s := range m.starving {
		switch w := m.streams[stream]; {
		case now.Sub(s.last) > starvationDelay:
			delete(m.starving, stream)
		case w != nil && !w.raised[failing].IsZero():
		case s.isEvident():
			f := finding{stream: stream, symptom: failing, isStarved: true, since: s.first}
			f.merge(&s.failureCount)
			all = append(all, f)
		}
	}
	return all
}
