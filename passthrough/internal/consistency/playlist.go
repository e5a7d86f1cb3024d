package consistency

import (
	"bytes"
	"net/http"
	"net/url"
	"strings"
	"time"

	"weir/proxy"
	"weir/proxy/format/cachecontrol"
	"weir/proxy/format/playlist"
	"weir/proxy/policy/renumber"
	"weir/proxy/traffic/httprule"
	"weir/proxy/traffic/manifest"
)

// A Response is a response, and the name of the origin that sent it.
type Response struct {
	*http.Response
	Origin   string
	Manifest *Manifest // nil unless the body is one; see Request.Parse
}

// A Manifest is a playlist or an MPD that has been read.
type Manifest struct {
	text        []byte // decoded
	last        string // URI of the last segment of a media playlist
	position    manifest.Position
	hasPosition bool

	hls        *playlist.HLS // nil unless it could be renumbered, and in the cache
	fixed      *playlist.HLS // a media playlist that could not; nil after Request.Parse
	born       time.Time     // of a live MPD
	changedAt  time.Time     // see Request.date
	isDated    bool          // changedAt is not merely when it was first seen
	continuity continuity

	// These are set by Request.followMove.
	original *Manifest        // as the origin has sent it
	version  uint64           // of the offsets
	by       numbering        // that has renumbered it
	move     *renumber.Offset // to be stored if it is served
}

// IsOtherPackager reports whether serving m moves its clients to an origin with other numbers. m may be nil.
func (m *Manifest) IsOtherPackager() bool { return m != nil && m.move != nil && m.move.IsToPackager }

// parse returns the manifest with the given text.
func parse(parser *playlist.Parser, text []byte) *Manifest {
	m := &Manifest{text: text}
	if h, err := parser.ReadHLS(text); err == nil {
		m.position, m.hasPosition = manifest.PositionOfHLS(h)
		if len(h.Segments) > 0 {
			m.last = h.Segments[len(h.Segments)-1].URI
		}
		if m.hasPosition && renumber.IsPossible(h) {
			m.hls = h
		} else if m.hasPosition {
			m.fixed = h
		}
		return m
	}
	if !bytes.Contains(text, []byte("dynamic")) { // parsing XML is expensive, and a static MPD may be long
		m.position = manifest.Position{IsDASH: true, IsEnded: true}
		m.hasPosition = bytes.Contains(text, []byte("<MPD"))
	} else if d, err := parser.ReadMPD(text); err == nil {
		m.position, m.hasPosition = manifest.PositionOfDASH(d)
		if d.Live {
			m.born = d.Born
		}
	}
	return m
}

// hasPosition reports whether res is a manifest that can stall.
func (res Response) hasPosition() bool { return res.Manifest != nil && res.Manifest.hasPosition }

// isCompared reports whether res is a manifest whose position other responses for its URL are compared with. One that
// differs between viewers may be numbered for a session.
func (res Response) isCompared() bool { return res.hasPosition() && !res.isPersonal() }

func (res Response) isPersonal() bool {
	return res.Header["Set-Cookie"] != nil || cachecontrol.Has(res.Header, "private")
}

// IsNewer reports whether res is a live manifest, and a later version than other.
func (res Response) IsNewer(other Response) bool {
	isLive := res.hasPosition() && !res.Manifest.position.IsEnded
	return isLive && other.hasPosition() && other.Manifest.position.IsBefore(res.Manifest.position)
}

// LastSegment returns the path of the last segment that res lists, or "" unless it is a media playlist. base is the
// playlist's URL.
func (res Response) LastSegment(base *url.URL) string {
	if res.Manifest == nil || res.Manifest.last == "" {
		return ""
	}
	u, err := base.Parse(res.Manifest.last)
	if err != nil {
		return ""
	}
	return u.Path
}

// blockingPrefix starts the names of the LL-HLS delivery directives, which request a future playlist or a delta update
// (RFC 8216bis §6.2.5).
const blockingPrefix = "_HLS_"

var (
	deliveryDirectives = httprule.Directive.Filter()
	skipDirective      = proxy.QueryFilter{"_hls_skip"}
	// srsSession is in the URL of each SRS viewer, although all get the same numbers.
	srsSession = proxy.QueryFilter{"hls_ctx"}
	// perViewerParams are query parameters that vary by viewer or time without selecting a different playlist. Any
	// other parameter makes a playlist distinct, which at worst prevents a comparison.
	perViewerParams = (httprule.Directive | httprule.Token | httprule.Tracking).Filter()
)

// SelectingQuery returns the parameters of u that may select a playlist.
func SelectingQuery(u *url.URL) string { return perViewerParams.Strip(u.RawQuery) }

// IsBlockingReload reports whether u requests a future version of a playlist.
func IsBlockingReload(u *url.URL) bool { return strings.Contains(u.RawQuery, blockingPrefix+"msn=") }
