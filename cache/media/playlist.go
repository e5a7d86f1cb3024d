package media

import (
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"weir/cache/keys"
	"weir/proxy/playlist"
)

// A Playlist is what the cache needs to know of an HLS playlist or an MPD. URIs
// are resolved to targets of this host; those of others are left out.
// It never changes.
type Playlist struct {
	Class       Class
	Target      time.Duration // target duration; of an MPD the longest segment
	PartTarget  time.Duration // 0: no parts
	Update      time.Duration // of an MPD: minimumUpdatePeriod
	Blocks      bool          // CAN-BLOCK-RELOAD
	First, Last int64         // media sequence numbers of the segments, Last < First if there is none
	Parts       int           // how many of the segment behind Last are there
	Segments    []keys.Target // by number, from First; none for a gap, or where it is of another host
	Pieces      []keys.Target // parts, hinted ones and init segments; of an MPD the folders of its segments
	Hint        keys.Target   // the part that comes next (EXT-X-PRELOAD-HINT)
	Variants    []keys.Target // of a multivariant playlist: the media playlists
	Inits       []keys.Target // init segments (EXT-X-MAP), the newest last

	// What tells that names are used again, see streams_life.go.
	Moments []segmentTiming // of Segments
	Stored  bool            // said to be stored from the beginning: it was never live
	Life    string          // another one: all of it is new; "" if nothing tells
	Turn    string          // another one: something may have been written again; "" if nothing tells
	Begun   time.Time       // when what is stored was written, or what is live in DASH began; zero if unknown
}

// Parse reads a playlist or MPD of a path. It is nil if the body is none.
func Parse(path string, c Class, body []byte) *Playlist {
	switch c {
	case Multivariant, LivePlaylist, VODPlaylist:
		if h, err := playlist.ReadHLS(body); err == nil {
			return fromHLS(path, h)
		}
	case LiveMPD, StaticMPD:
		if d, err := playlist.ReadMPD(body); err == nil {
			return fromMPD(path, d)
		}
	}
	return nil
}

func fromMPD(path string, d *playlist.DASH) *Playlist {
	m := &Playlist{Class: StaticMPD, Last: -1, Update: d.Update, Target: d.Segment, Life: strconv.FormatUint(d.Sum, 16)}
	if d.Live {
		m.Class, m.Life, m.Turn = LiveMPD, "", d.Period
		if !d.Born.IsZero() {
			m.Life, m.Begun = strconv.FormatInt(d.Born.Unix(), 10), d.Born
		}
	}
	r := &uriResolver{base: keys.BaseOf(path)}
	if d.Beside {
		m.Pieces = r.appendURI(m.Pieces, "./")
	}
	for _, uri := range d.Folders {
		m.Pieces = r.appendURI(m.Pieces, stripHost(uri))
	}
	return m
}

// hostless is a URI without its host: players reach an edge under names that it does not know.
func stripHost(uri string) string {
	if u, err := url.Parse(uri); err == nil && u.Host != "" {
		return u.EscapedPath()
	}
	return uri
}

// ofHLS resolves what a playlist names.
func fromHLS(path string, h *playlist.HLS) *Playlist {
	r := &uriResolver{base: keys.BaseOf(path)}
	if h.Multivariant {
		m := &Playlist{Class: Multivariant, Last: -1}
		for _, v := range h.Variants {
			m.Variants = r.appendURI(m.Variants, v.URI)
		}
		return m
	}
	m := &Playlist{
		Class: LivePlaylist, Target: h.Target, PartTarget: h.PartTarget, Blocks: h.Blocks,
		First: int64(h.First()), Last: int64(h.Next()) - 1, Parts: h.Open, Hint: r.resolve(h.Hint),
	}
	if h.Stored {
		m.Class = VODPlaylist
	}
	m.setEpochSigns(h)
	for _, s := range h.Segments {
		var t keys.Target
		if !s.Gap {
			t = r.resolve(s.URI)
		}
		m.Segments = append(m.Segments, t)
	}
	for _, i := range h.Inits {
		m.Inits = r.appendURI(m.Inits, i.URI)
	}
	m.Pieces = slices.Clone(m.Inits)
	for _, p := range h.Parts {
		if !p.Gap {
			m.Pieces = r.appendURI(m.Pieces, p.URI)
		}
	}
	for _, uri := range h.Hints {
		m.Pieces = r.appendURI(m.Pieces, uri)
	}
	return m
}

// Holds reports whether a playlist has what a blocking request waits for; part
// is -1 if the whole segment is wanted. One that has ended has all there will be.
func (m *Playlist) Contains(msn int64, part int) bool {
	if m.Class == VODPlaylist || msn <= m.Last {
		return true
	}
	return part >= 0 && msn == m.Last+1 && part < m.Parts
}

// Duration is the target duration, or a usual one.
func (m *Playlist) Duration() time.Duration {
	if m.Target <= 0 {
		return defaultTargetDuration
	}
	return m.Target
}

// Live reports whether a playlist is of a media playlist that goes on.
func (m *Playlist) Live() bool { return m.Class == LivePlaylist }

// numbered reports whether a playlist has media sequence numbers.
func (m *Playlist) hasSequenceNumbers() bool {
	return m.Class == LivePlaylist || m.Class == VODPlaylist
}

// A resolver turns the URIs in a playlist into what the front would make of a
// request for them.
type uriResolver struct {
	base *url.URL
	size int // bytes resolved so far
}

// maxResolved bounds the resolved URIs of one playlist in bytes. Each repeats the playlist's directory, so they can be
// far larger than the playlist. URIs beyond the bound are treated like those of another host.
const maxResolved = 16 << 20

// resolve returns what a URI is of this host; none if it is of another, has a variable whose value
// only players know, or is not acceptable to the front.
func (r *uriResolver) resolve(uri string) keys.Target {
	if uri == "" || r.size > maxResolved || strings.Contains(uri, "{$") {
		return keys.Target{}
	}
	ref, err := url.Parse(keys.EscapeURI(uri))
	if err != nil || ref.Scheme != "" || ref.Host != "" || ref.Opaque != "" || ref.User != nil {
		return keys.Target{}
	}
	ref.Fragment, ref.RawFragment = "", ""
	u := r.base.ResolveReference(ref)
	p, err := keys.NameFromURL(u)
	if err != nil || p == r.base.Path && u.RawQuery == "" {
		return keys.Target{}
	}
	r.size += len(p) + len(u.RawQuery)
	return keys.Target{Path: p, Query: strings.Clone(u.RawQuery)} // else it would keep the whole playlist
}

// with appends a URI, resolved, unless it was the last one: parts may be ranges of one file.
func (r *uriResolver) appendURI(list []keys.Target, uri string) []keys.Target {
	t := r.resolve(uri)
	if t == (keys.Target{}) || len(list) > 0 && list[len(list)-1] == t {
		return list
	}
	return append(list, t)
}
