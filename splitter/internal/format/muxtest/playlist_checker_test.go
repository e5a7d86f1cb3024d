package muxtest

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"maps"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"weir/proxy/proxytest"
	"weir/splitter/internal/format/hls"
	"weir/splitter/internal/format/hls/dash"
)

// A playlistChecker checks all versions of a muxer's playlists against rfc8216bis, Apple's authoring rules and the
// media that they list. It knows only what a player can fetch. Times are in seconds.
type playlistChecker struct {
	testing.TB
	muxer *hls.Muxer
	dash  *dash.Muxer

	text        string // the playlist that is being checked
	first, last *mediaPlaylist
	independent bool // a multivariant playlist has had EXT-X-INDEPENDENT-SEGMENTS
	files       map[string][]byte
	parsed      map[string][]mp4Sample // by URI
}

func newPlaylistChecker(t testing.TB, m *hls.Muxer) *playlistChecker {
	return &playlistChecker{
		TB: t, muxer: m, dash: dash.New(m, ""), files: map[string][]byte{}, parsed: map[string][]mp4Sample{},
	}
}

type mediaPlaylist struct {
	target, partTarget, holdBack float64
	sequence                     int
	segments                     []listedSegment // the last one is open, and has no URI
	hint                         string
}

type listedSegment struct {
	uri, init       string
	duration        float64
	discontinuities int
	parts           []listedPart
}

type listedPart struct {
	uri         string
	duration    float64
	independent bool
}

func (p *mediaPlaylist) end() int { return p.sequence + len(p.segments) - 1 }

// attribute returns the unquoted value of an attribute, or "".
func attribute(list, name string) string {
	_, value, _ := strings.Cut(list, name+"=")
	if quoted, ok := strings.CutPrefix(value, `"`); ok {
		return quoted[:strings.IndexByte(quoted, '"')]
	}
	return value[:strings.IndexAny(value+",", ",\n")]
}

// require fails the test, and shows the playlist, unless ok is true.
func (c *playlistChecker) require(ok bool, format string, args ...any) {
	if !ok {
		c.Helper()
		c.Fatalf("%s\n%s", fmt.Sprintf(format, args...), c.text)
	}
}

func (c *playlistChecker) number(s string) float64 {
	n, err := strconv.ParseFloat(s, 64)
	c.require(err == nil && n >= 0 && !math.IsInf(n, 0), "invalid number %q", s)
	return n
}

func (c *playlistChecker) parse(text string) *mediaPlaylist {
	p, open := &mediaPlaylist{}, listedSegment{}
	for line := range strings.FieldsSeq(text) {
		switch tag, value, _ := strings.Cut(line, ":"); tag {
		case "#EXT-X-TARGETDURATION":
			p.target = c.number(value)
		case "#EXT-X-PART-INF":
			p.partTarget = c.number(attribute(value, "PART-TARGET"))
		case "#EXT-X-SERVER-CONTROL":
			p.holdBack = c.number(attribute(value, "PART-HOLD-BACK"))
		case "#EXT-X-MEDIA-SEQUENCE":
			p.sequence = int(c.number(value))
		case "#EXT-X-DISCONTINUITY-SEQUENCE":
			open.discontinuities = int(c.number(value))
		case "#EXT-X-DISCONTINUITY":
			open.discontinuities++
		case "#EXT-X-MAP":
			open.init = attribute(value, "URI")
		case "#EXT-X-PRELOAD-HINT":
			p.hint = attribute(value, "URI")
		case "#EXT-X-PART":
			open.parts = append(open.parts, listedPart{
				attribute(value, "URI"), c.number(attribute(value, "DURATION")),
				attribute(value, "INDEPENDENT") == "YES",
			})
		case "#EXTINF":
			open.duration = c.number(strings.TrimSuffix(value, ","))
		default:
			if line[0] != '#' {
				open.uri = line
				p.segments = append(p.segments, open)
				open = listedSegment{init: open.init, discontinuities: open.discontinuities}
			}
		}
	}
	p.segments = append(p.segments, open)
	return p
}

// reload checks the playlists if they have changed. It must be called after each Add.
func (c *playlistChecker) reload() {
	res, err := c.muxer.Get(canceled(), hls.LowLatencyPlaylist, nil)
	if err != nil || string(res.Pieces[0]) == c.text {
		return
	}
	c.text = string(res.Pieces[0])
	p, from := c.parse(c.text), 0
	if c.first == nil {
		c.first = p
	} else {
		c.checkUpdate(c.last, p)
		from = max(c.last.end()-1-p.sequence, 0) // earlier segments are unchanged
	}
	c.require(p.holdBack >= 3*p.partTarget-1e-9, "PART-HOLD-BACK is below three part targets")
	if c.last == nil || p.end() > c.last.end() {
		c.checkMultivariant(p.segments[len(p.segments)-1].init)
		c.checkStandard(p)
		c.checkManifest()
	}
	for i := from; i < len(p.segments); i++ {
		if c.checkParts(p, &p.segments[i]); i < len(p.segments)-1 {
			c.checkSegment(p, i)
		}
	}
	c.last = p
}

// checkUpdate checks that p follows from old by the changes that §6.2.1 and §6.2.2 allow.
func (c *playlistChecker) checkUpdate(old, p *mediaPlaylist) {
	c.require(p.target == old.target && p.partTarget == old.partTarget && p.holdBack == old.holdBack,
		"the targets were %v, %v and %v", old.target, old.partTarget, old.holdBack)
	c.require(p.sequence >= old.sequence && p.end() >= old.end(), "the segments were %d to %d", old.sequence, old.end())
	c.require(strings.Contains(c.text, old.hint), "the hinted part %s is missing", old.hint)
	toEnd := 0.0
	for i, s := range slices.Backward(p.segments) {
		c.require(p.partTarget == 0 || s.uri == "" || len(s.parts) > 0 || toEnd+partsDuration(p) > 3*p.target-0.001,
			"the parts of %s are removed too early", s.uri)
		toEnd += s.duration
		if k := p.sequence + i - old.sequence; k < len(old.segments) {
			was := old.segments[k]
			c.require(was.uri == "" && len(was.parts) == 0 ||
				s.init == was.init && s.discontinuities == was.discontinuities &&
					(was.uri == "" || s.uri == was.uri && s.duration == was.duration) &&
					(len(s.parts) == 0 || slices.Equal(s.parts[:min(len(s.parts), len(was.parts))], was.parts)),
				"segment %d was %+v", p.sequence+i, was)
		}
	}
	c.require(p.sequence == old.sequence || toEnd > 3*p.target-0.001, "the playlist has shrunk to %v s", toEnd)
}

// partsDuration returns the duration of the open segment.
func partsDuration(p *mediaPlaylist) (d float64) {
	for _, part := range p.segments[len(p.segments)-1].parts {
		d += part.duration
	}
	return d
}

// checkParts checks the durations and independence of a segment's parts (§4.4.4.9), and that they add up to it.
func (c *playlistChecker) checkParts(p *mediaPlaylist, s *listedSegment) {
	var media [][]byte
	elapsed := 0.0
	for i, part := range s.parts {
		c.require(part.duration > 0 && part.duration <= p.partTarget, "%s is outside the part target", part.uri)
		c.require(part.duration >= 0.85*p.partTarget || part.independent || s.uri != "" && i == len(s.parts)-1,
			"%s is below 85%% of the part target", part.uri)
		samples := c.samples(s.init, part.uri)
		c.require(part.independent == slices.ContainsFunc(samples, func(x mp4Sample) bool { return x.sync }),
			"%s has the wrong INDEPENDENT attribute", part.uri)
		if len(samples) > 0 {
			c.require(i > 0 || !hasEmptyTrack(c.fetch(part.uri)), "%s has a track without samples", part.uri)
			off := samples[0].dts - c.samples(s.init, s.parts[0].uri)[0].dts - elapsed
			c.require(math.Abs(off) < p.partTarget+0.002, "the media of %s is off by %v s", part.uri, off)
			media = append(media, c.fetch(part.uri))
		}
		elapsed += part.duration
	}
	if s.uri != "" && len(s.parts) > 0 {
		c.require(math.Abs(elapsed-s.duration) < 0.001, "the parts of %s last %v s", s.uri, elapsed)
		c.require(c.isMadeOf(s, media), "%s differs from its parts", s.uri)
	}
}

// isMadeOf reports whether a segment has the bytes of its parts. Only an empty track may be missing from the first.
func (c *playlistChecker) isMadeOf(s *listedSegment, parts [][]byte) bool {
	first, ok := bytes.CutSuffix(c.fetch(s.uri), slices.Concat(parts[1:]...))
	if !ok || !hasEmptyTrack(first) {
		return ok && bytes.Equal(first, parts[0])
	}
	samples := c.samples(s.init, s.parts[0].uri)
	hasSameData := bytes.Equal(slices.Concat(boxes(first, "mdat")...), slices.Concat(boxes(parts[0], "mdat")...))
	return hasSameData && samples[0].pts == c.samples(s.init, s.uri)[0].pts
}

// hasEmptyTrack reports whether fragments have a traf box for a track, but no sample.
func hasEmptyTrack(fragments []byte) bool {
	samples := map[uint32]uint32{} // by track ID
	for _, traf := range boxes(fragments, "moof", "traf") {
		samples[be32(boxes(traf, "tfhd")[0][4:])] += be32(boxes(traf, "trun")[0][4:])
	}
	return slices.Contains(slices.Collect(maps.Values(samples)), 0)
}

// checkSegment checks that segment i is within the target duration (§4.4.3.1), that it lasts until the next one by
// their timestamps, and that it is short only where it has to be.
func (c *playlistChecker) checkSegment(p *mediaPlaylist, i int) {
	s, next := &p.segments[i], &p.segments[i+1]
	c.require(math.Round(s.duration) <= p.target, "%s exceeds the target duration", s.uri)
	if c.fetch(s.uri); s.init == "" {
		return // packed audio
	}
	first := c.samples(s.init, s.uri)[0]
	isPromised := c.independent || strings.Contains(c.text, "#EXT-X-INDEPENDENT-SEGMENTS")
	c.require(first.sync || !isPromised, "%s breaks the promise of EXT-X-INDEPENDENT-SEGMENTS", s.uri)
	following := next.uri
	if len(next.parts) > 0 {
		following = next.parts[0].uri
	}
	if following == "" || next.discontinuities != s.discontinuities {
		return
	}
	c.require(next.init == s.init, "the init segment changes after %s without a discontinuity", s.uri)
	after := c.samples(s.init, following)[0]
	c.require(math.Abs(after.dts-first.dts-s.duration) < 0.002, "%s lasts %v s", s.uri, after.dts-first.dts)
	isForced := s.duration+after.duration > p.target || p.sequence+i < c.first.end()
	mayEndOnGrid := after.sync && s.duration >= 0.45
	if i >= 2 && p.segments[i-2].discontinuities == s.discontinuities && p.sequence+i > c.first.end() {
		mayEndOnGrid = mayEndOnGrid && p.segments[i-2].duration+p.segments[i-1].duration+s.duration > 2
	}
	c.require(s.duration > 1 || isForced || mayEndOnGrid, "%s is needlessly short", s.uri)
}

// checkMultivariant checks that CODECS and RESOLUTION agree with the newest init segment.
func (c *playlistChecker) checkMultivariant(init string) {
	text := string(body(c)(c.muxer.Index(canceled(), hls.LowLatencyPlaylist)))
	c.require(!badNumber.MatchString(text), "invalid number in\n%s", text)
	if c.independent = c.independent || strings.Contains(text, "#EXT-X-INDEPENDENT-SEGMENTS"); init == "" {
		return
	}
	tracks, codecs := boxes(c.fetch(init), "moov", "trak"), strings.Split(attribute(text, "CODECS"), ",")
	c.require(len(codecs) == len(tracks), "%d tracks, but\n%s", len(tracks), text)
	for i, track := range tracks {
		entry := string(boxes(track, "mdia", "minf", "stbl", "stsd")[0][12:16])
		c.require(strings.Split(codecs[i], ".")[0] == entry, "the sample entry is %s, but\n%s", entry, text)
	}
	size, want := boxes(tracks[0], "tkhd")[0][76:], ""
	if width := be32(size) >> 16; width > 0 {
		want = fmt.Sprintf("%dx%d", width, be32(size[4:])>>16)
	}
	c.require(attribute(text, "RESOLUTION") == want, "the display size is %q, but\n%s", want, text)
}

// checkStandard checks that the playlist without parts lists the same segments as p.
func (c *playlistChecker) checkStandard(p *mediaPlaylist) {
	text := string(body(c)(c.muxer.Get(canceled(), hls.StandardPlaylist, nil)))
	plain := c.parse(text)
	c.require(plain.target == p.target && plain.sequence == p.sequence && slices.EqualFunc(plain.segments, p.segments,
		func(a, b listedSegment) bool {
			return a.uri == b.uri && a.duration == b.duration &&
				(a.uri == "" || a.init == b.init && a.discontinuities == b.discontinuities)
		}), "the standard playlist differs:\n%s", text)
}

var timelineEntry = regexp.MustCompile(`<S t="(\d+)"`)

// checkManifest checks DASH's startWithSAP: 1 promises a keyframe that is also displayed first, and 3 any keyframe.
func (c *playlistChecker) checkManifest() {
	text := string(body(c)(c.dash.Manifest(canceled())))
	for _, set := range strings.Split(text, "<AdaptationSet")[1:] {
		sap, init := attribute(set, "startWithSAP"), attribute(set, "initialization")
		for _, entry := range timelineEntry.FindAllStringSubmatch(set, -1) {
			uri := strings.Replace(attribute(set, "media"), "$Time$", entry[1], 1)
			samples := c.samples(init, uri)
			leading := slices.ContainsFunc(samples[:min(len(samples), 16)], func(x mp4Sample) bool {
				return x.pts < samples[0].pts
			})
			c.require(sap == "" || samples[0].sync && (sap == "3" || !leading),
				"%s does not start with SAP type %s:\n%s", uri, sap, text)
		}
	}
}

// fetch returns a listed file.
func (c *playlistChecker) fetch(uri string) []byte {
	if c.files[uri] == nil {
		res, err := c.muxer.Get(canceled(), uri, nil)
		if strings.HasPrefix(uri, dash.Prefix) {
			res, err = c.dash.Get(canceled(), uri)
		}
		proxytest.Must(c, err)
		c.files[uri] = bytes.Join(res.Pieces, nil)
		c.require(len(c.files[uri]) > 0, "%s is empty", uri)
	}
	return c.files[uri]
}

type mp4Sample struct {
	dts, pts, duration float64
	sync               bool
}

// samples returns the samples of the first track in a listed file.
func (c *playlistChecker) samples(init, uri string) (all []mp4Sample) {
	if all, ok := c.parsed[uri]; ok {
		return all
	}
	defer func() { c.parsed[uri] = all }()
	rate := float64(be32(boxes(c.fetch(init), "moov", "trak", "mdia", "mdhd")[0][12:]))
	for _, moof := range boxes(c.fetch(uri), "moof") {
		tracks := boxes(moof, "traf")
		c.require(len(tracks) > 0, "%s has a fragment without a track", uri)
		dts := float64(binary.BigEndian.Uint64(boxes(tracks[0], "tfdt")[0][4:]))
		for entry := range slices.Chunk(boxes(tracks[0], "trun")[0][12:], 16) { // duration, size, flags, PTS offset
			duration, pts := float64(be32(entry)), dts+float64(int32(be32(entry[12:])))
			all = append(all, mp4Sample{dts / rate, pts / rate, duration / rate, entry[9]&1 == 0})
			dts += duration
		}
	}
	return all
}

var be32 = binary.BigEndian.Uint32

// boxes returns the contents of all MP4 boxes at a path.
func boxes(b []byte, path ...string) (found [][]byte) {
	for ; len(b) > 0; b = b[be32(b):] {
		switch {
		case string(b[4:8]) != path[0]:
		case len(path) == 1:
			found = append(found, b[8:be32(b)])
		default:
			found = append(found, boxes(b[8:be32(b)], path[1:]...)...)
		}
	}
	return found
}
