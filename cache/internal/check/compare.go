package check

import (
	"bytes"
	"net/http"
	"slices"
	"strings"

	"weir/cache/internal/rules"
	"weir/proxy/format/playlist"
)

// SizeOf returns the size of the file of which res has the whole or a range, or -1 if it does not say.
func SizeOf(res *http.Response) int64 {
	if res.StatusCode == http.StatusOK {
		return res.ContentLength
	}
	_, size, ok := rules.ParseContentRange(res.Header.Get("Content-Range"))
	if !ok || res.StatusCode != http.StatusPartialContent {
		return -1
	}
	return size
}

// HasSize reports whether res may be of a stored file with the header h. size is -1 if it is unknown.
func HasSize(res *http.Response, h http.Header, size int64) bool {
	got := SizeOf(res)
	return got == size || got < 0 || size < 0 || isRecoded(res.Header, h)
}

// HasValidators reports whether no validator of res contradicts those in h, the header of a stored file.
func HasValidators(res *http.Response, h http.Header) bool {
	got, stored := opaqueTag(res.Header), opaqueTag(h)
	isOtherTag := got != "" && stored != "" && got != stored && !isRecoded(res.Header, h)
	isOtherDate := rules.HeaderDiffers(res.Header, h, "Last-Modified") && !(isDatedNow(res.Header) && isDatedNow(h))
	return !isOtherTag && !isOtherDate
}

// isDatedNow reports whether Last-Modified is the time of the response, as many applications send it.
func isDatedNow(h http.Header) bool { return h.Get("Last-Modified") == h.Get("Date") }

func opaqueTag(h http.Header) string { return strings.TrimPrefix(h.Get("Etag"), "W/") }

func isRecoded(a, b http.Header) bool { return a.Get("Content-Encoding") != b.Get("Content-Encoding") }

// IsSameManifest reports whether two texts are equal, or versions of one live playlist or MPD.
func IsSameManifest(p *playlist.Parser, a, b []byte) bool {
	if bytes.Equal(a, b) {
		return true
	}
	if x, err := p.ReadHLS(a); err == nil {
		y, err := p.ReadHLS(b)
		return err == nil && isSameLivePlaylist(x, y)
	}
	x, errA := p.ReadMPD(a)
	y, errB := p.ReadMPD(b)
	return errA == nil && errB == nil && isSameLiveMPD(x, y)
}

func isSameLivePlaylist(a, b *playlist.HLS) bool {
	if a.Multivariant || b.Multivariant || (a.Stored && b.Stored) {
		return false
	}
	return hasLastSegmentOf(a, b) || hasLastSegmentOf(b, a)
}

// hasLastSegmentOf reports whether a lists the last segment of b, with the same keys. Their URIs may have a token.
func hasLastSegmentOf(a, b *playlist.HLS) bool {
	if len(b.Segments) == 0 {
		return len(a.Parts) > 0 && len(b.Parts) > 0 && a.Parts[0].URI == b.Parts[0].URI
	}
	last := &b.Segments[len(b.Segments)-1]
	return slices.ContainsFunc(a.Segments, func(s playlist.MediaSegment) bool {
		return s.Range == last.Range && slices.Equal(s.Locks, last.Locks)
	})
}

// isSameLiveMPD reports whether two MPDs share a track. Unless a Period has begun, they must offer the same bit rate.
func isSameLiveMPD(a, b *playlist.DASH) bool {
	isOneBroadcast := (a.Live || b.Live) && len(a.Tracks) > 0 && len(b.Tracks) > 0
	hasSameRates := a.Bandwidth == b.Bandwidth || a.Period != b.Period
	return isOneBroadcast && hasSameRates && (hasLastTrackOf(a, b) || hasLastTrackOf(b, a))
}

func hasLastTrackOf(a, b *playlist.DASH) bool {
	last := &b.Tracks[len(b.Tracks)-1]
	return slices.ContainsFunc(a.Tracks, func(t playlist.Track) bool {
		sharesSegment := len(last.Segments) == 0 || slices.Contains(t.Segments, last.Segments[len(last.Segments)-1])
		return t.Init == last.Init && t.Template == last.Template && sharesSegment
	})
}
