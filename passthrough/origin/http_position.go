package origin

import (
	"cmp"
	"time"

	"weir/proxy"
	"weir/proxy/playlist"
)

// mostTarget bounds what a playlist may say of its target duration: nobody is to
// hold on to an old one for hours.
const maxTargetDuration = time.Minute

// A position is how far a live playlist has come (RFC 8216 §4.3.3.2, §4.3.3.3).
type playlistPosition struct {
	first         uint64 // media sequence number of the first segment
	next          uint64 // of the one to come
	discontinuity uint64
}

// before reports whether a player that knows q would be taken back by p.
func (p playlistPosition) isBefore(q playlistPosition) bool {
	return cmp.Or(cmp.Compare(p.first, q.first), cmp.Compare(p.next, q.next), cmp.Compare(p.discontinuity, q.discontinuity)) < 0
}

// A scan is what is to be known of a media playlist.
type playlistInfo struct {
	playlistPosition
	target time.Duration // mostTarget at most
	ended  bool
}

// scanPlaylist tells how far a playlist has come. ok is false for what is no media playlist, and
// for one with numbers that are none.
func scanPlaylist(text []byte) (s playlistInfo, ok bool) {
	h, err := playlist.ReadHLS(text)
	if err != nil || h.Multivariant || h.Misnumbered { // a list of variants does not advance
		return playlistInfo{}, false
	}
	return playlistInfo{playlistPosition{h.Sequence, h.Next(), h.Discontinuity}, min(h.Target, maxTargetDuration), h.Ended}, true
}

// blockingPrefix begins the names of the parameters that ask for a version of a
// playlist that is still to come, or for a part of one (RFC 8216bis §6.2.5).
const blockingPrefix = "_HLS_"

var (
	deliveryDirectives = proxy.Parameters{"_hls_*"}
	skipDirective      = proxy.Parameters{"_hls_skip"}
	// ofRequests are parameters that say who asks and when, and not for what: the same playlist
	// has other ones for each viewer. What is not among them keeps playlists apart,
	// which only forgets more than it must.
	perViewerParams = proxy.Parameters{"_hls_*", "token", "jwt", "sig", "signature", "hmac", "exp", "expires",
		"hdnts", "hdnea", "hdntl", "policy", "key-pair-id"}
)
