package live

import (
	"bytes"
	"math"
	"net/http"
	"path"
	"strings"
	"time"

	"weir/cache/internal/media"
	"weir/cache/internal/rules"
	"weir/cache/keys"
	"weir/proxy/format/playlist"
)

// MinCompleteAge is how long a file must be unchanged before it counts as complete. Dates have whole seconds.
const MinCompleteAge = 2 * time.Second

// A Response has the properties of an origin's response that its lifetime depends on.
type Response struct {
	Key        keys.Key
	Name       string // the path, as in a keys.RequestTarget
	Class      media.FileClass
	Status     int
	Manifest   *media.PlaylistSummary // nil unless the body has been parsed
	FileAge    time.Duration          // how long the file had been unchanged, if HasFileAge
	HasFileAge bool                   // needed only without an explicit lifetime
}

// Adjust applies the HLS and DASH rules to v, the verdict of RFC 9111 on r.
func (l *Tracker) Adjust(r Response, v rules.Cacheability) rules.Cacheability {
	cl, info := r.Class, r.Manifest
	msn, part, _, blocks := media.ParseBlockingReload(r.Key.Query)
	of := l.Streams.Lookup(r.Key.Stream())
	if mpd := l.ManifestOf(r.Key.Stream()); cl == media.Segment && mpd != nil && mpd.Class == media.LiveMPD {
		of = mpd
	}
	live := of != nil && of.Class.IsLive()
	var target time.Duration
	if of != nil {
		target = of.Target
		if info == nil && cl.IsManifest() && r.Status == http.StatusOK {
			info = of
		}
	}
	if blocks && r.Status == http.StatusOK {
		blocks = info != nil && info.Contains(msn, part) // false if the origin ignored the directives
	}
	if r.HasFileAge && !v.Explicit && cl == media.Segment && r.Status < http.StatusMultipleChoices {
		v.Fresh = max(v.Fresh, media.MinLiveTTL) // a file of age 0 is not one of unknown age
	}
	adjusted := media.AdjustVerdict(cl, info, r.Status, v, blocks, live, target)
	isYoung := r.HasFileAge && r.FileAge < MinCompleteAge
	mayBeIncomplete := cl == media.Segment && live && of.Class == media.LiveMPD && isYoung
	isMissing := cl == media.Segment && r.Status == http.StatusNotFound
	switch {
	case isMissing && live && of.IsNextInMPD(r.Name): // ffmpeg asks until it exists, and skips it once the MPD lists it
		adjusted.Fresh, adjusted.Brief = 0, true
	case v.Explicit:
	case mayBeIncomplete && of.Chunked:
		adjusted.Fresh, adjusted.Immutable = min(adjusted.Fresh, media.MinLiveTTL), false
	case mayBeIncomplete: // players derive its name from the clock, and may be ahead of an upload
		adjusted.Fresh, adjusted.Immutable = min(adjusted.Fresh, MinCompleteAge), false
	case info != nil && (info.Class == media.VODPlaylist || info.Class == media.StaticMPD):
		adjusted.Fresh = min(adjusted.Fresh, l.endedTTL(info, r))
	}
	return adjusted
}

// endedTTL returns the longest lifetime of an ended playlist or a static MPD. Packagers write those when they stop, and
// the next broadcast reuses the name. The younger the file, the likelier that is.
func (l *Tracker) endedTTL(info *media.PlaylistSummary, r Response) time.Duration {
	liveTTL := max(media.MinLiveTTL, min(info.Duration()/2, media.MaxLiveTTL))
	switch {
	case info.First > 0 || l.Streams.WasLive(r.Key.Stream()):
		return liveTTL
	case r.HasFileAge && !info.Stored:
		return max(liveTTL, r.FileAge/10)
	}
	return math.MaxInt64
}

// IsTruncated reports whether a manifest visibly lacks its end. p is its summary, or nil if it cannot be parsed.
func IsTruncated(text []byte, p *media.PlaylistSummary) bool {
	isXML := bytes.HasPrefix(text, []byte("<?xml"))
	switch {
	case p == nil:
		return len(text) < playlist.HeadSize || isXML
	case p.Class == media.LiveMPD:
		return isXML && !bytes.Contains(text, []byte("MPD>"))
	case !p.Live():
		return false
	case len(p.Segments) < 2:
		return len(p.Segments)+p.Parts == 0 && p.First == 0
	}
	last := p.Segments[len(p.Segments)-2:]
	whole, cut := path.Ext(last[0].Path), path.Ext(last[1].Path)
	endsInURI := last[1].Path != "" && !bytes.HasSuffix(text, []byte("\n"))
	return endsInURI && cut != whole && strings.HasPrefix(whole, cut)
}
