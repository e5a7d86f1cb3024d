package consistency

import (
	"bytes"
	"cmp"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"weir/passthrough/internal/httpclient"
	"weir/proxy"
	"weir/proxy/forward"
	"weir/proxy/playlist"
)

// maxScannedBytes limits the size of playlists that are buffered and compared; longer ones are streamed unchanged. One
// day of 6 s segments takes about 1 MB.
const maxScannedBytes = 1 << 20

// A manifestBody is a response body that holds a fully read manifest.
type manifestBody struct {
	*bytes.Reader
	text []byte
	last string // URI of the last segment of a media playlist

	isCompared bool // it is a media playlist that is compared with others
	info       playlistInfo
}

func newPlaylistBody(info playlistInfo, text []byte, last string) *manifestBody {
	return &manifestBody{Reader: bytes.NewReader(text), text: text, last: last, isCompared: true, info: info}
}

// Close implements [io.Closer].
func (*manifestBody) Close() error { return nil }

// playlist returns the body of res if Scan has found it to be a playlist to compare, or else nil.
func (res Response) playlist() *manifestBody {
	if body, ok := res.Body.(*manifestBody); ok && body.isCompared {
		return body
	}
	return nil
}

// text returns the manifest in res, or nil unless Scan has read one.
func (res Response) text() []byte {
	if body, ok := res.Body.(*manifestBody); ok {
		return body.text
	}
	return nil
}

// LastSegment returns the path of the last segment that res lists, or "" unless Scan has read a media playlist. base is
// the playlist's URL.
func (res Response) LastSegment(base *url.URL) string {
	body, ok := res.Body.(*manifestBody)
	if !ok || body.last == "" {
		return ""
	}
	u, err := base.Parse(body.last)
	if err != nil {
		return ""
	}
	return u.Path
}

// canScan reports whether the headers of res allow it to be buffered and parsed. Compressed bodies are not decoded.
func canScan(res *http.Response) bool {
	isPlain := slices.Contains([]string{"", "identity"}, strings.ToLower(res.Header.Get("Content-Encoding")))
	return isPlain && IsWhole(res) && res.ContentLength <= maxScannedBytes
}

// isPrivate reports whether a response differs between viewers, and so must not be compared with others.
func isPrivate(h http.Header) bool {
	return h.Get("Set-Cookie") != "" || strings.Contains(strings.ToLower(h.Get("Cache-Control")), "private")
}

// IsWhole reports whether res has a whole file. ffmpeg and VLC request playlists with "Range: bytes=0-".
func IsWhole(res *http.Response) bool {
	if res.StatusCode != http.StatusPartialContent {
		return res.StatusCode == http.StatusOK
	}
	r, ok := forward.BodyRange(res)
	return ok && r.First == 0 && r.Last+1 == r.Size
}

// maxTargetDuration caps a playlist's target duration, so that a bogus value cannot keep a stale playlist in use for
// hours.
const maxTargetDuration = time.Minute

// A playlistPosition is the range of media sequence numbers in a live playlist, and its discontinuity sequence number
// (RFC 8216 §4.3.3.2, §4.3.3.3).
type playlistPosition struct {
	first         uint64 // media sequence number of the first segment
	next          uint64 // media sequence number after the last segment
	discontinuity uint64
}

// isBefore reports whether playlist position p is older than q, so that a player that received q and then p would jump
// backward.
func (p playlistPosition) isBefore(q playlistPosition) bool {
	return cmp.Or(cmp.Compare(p.first, q.first), cmp.Compare(p.next, q.next),
		cmp.Compare(p.discontinuity, q.discontinuity)) < 0
}

// playlistInfo holds the fields of a media playlist that are compared.
type playlistInfo struct {
	playlistPosition
	target time.Duration // capped at maxTargetDuration
	ended  bool
}

// maxLag returns how far an origin may be behind another and still be waited for: three segments, or a minute if that
// is more. An origin that lags further is assumed to number its segments differently.
func (p playlistInfo) maxLag() time.Duration { return max(3*p.target, time.Minute) }

// canCatchUp reports whether p is at most maxLag behind q.
func (p playlistInfo) canCatchUp(q playlistPosition) bool {
	return q.next <= p.next || q.next-p.next <= uint64(p.maxLag()/max(p.target, time.Second))
}

// scanPlaylist parses a media playlist, and also returns the URI of its last segment. ok is false for any other
// content, and for invalid sequence numbers.
func scanPlaylist(text []byte) (s playlistInfo, last string, ok bool) {
	h, err := playlist.ReadHLS(text)
	if err != nil || h.Multivariant || h.Misnumbered { // a multivariant playlist has no position
		return playlistInfo{}, "", false
	}
	if len(h.Segments) > 0 {
		last = h.Segments[len(h.Segments)-1].URI
	}
	return playlistInfo{
		playlistPosition{h.Sequence, h.Next(), h.Discontinuity}, min(h.Target, maxTargetDuration), h.Ended,
	}, last, true
}

// blockingPrefix starts the names of the LL-HLS delivery directives, which request a future playlist or a delta update
// (RFC 8216bis §6.2.5).
const blockingPrefix = "_HLS_"

var (
	deliveryDirectives = proxy.QueryFilter{"_hls_*"}
	skipDirective      = proxy.QueryFilter{"_hls_skip"}
	// perViewerParams are query parameters that vary by viewer or time without selecting a different playlist. Any
	// other parameter makes a playlist distinct, which at worst prevents a comparison.
	perViewerParams = proxy.QueryFilter{"_hls_*", "token", "jwt", "sig", "signature", "hmac", "exp", "expires",
		"hdnts", "hdnea", "hdntl", "policy", "key-pair-id"}
)

// readManifest replaces the body of res with a manifestBody if it is a playlist or MPD of at most maxScannedBytes.
// Otherwise the body's content is unchanged. If timeout is not zero, a read that blocks for that long fails.
func readManifest(res *http.Response, compare bool, timeout time.Duration) error {
	src, ok := res.Body.(*httpclient.Body)
	if !ok {
		return nil
	}
	head, err := src.Peek(playlist.HeadSize, timeout)
	isMPD := bytes.HasPrefix(head, []byte("<"))
	if err != nil || !playlist.IsHLS(head) && !isMPD {
		return err
	}
	text, err := src.Peek(maxScannedBytes+1, timeout)
	if err != nil || len(text) > maxScannedBytes {
		return err
	}
	src.Close() //nolint:errcheck // already read to the end
	info, last, isMedia := scanPlaylist(text)
	body := newPlaylistBody(info, text, last)
	body.isCompared = compare && isMedia
	res.Body = body
	return nil
}
