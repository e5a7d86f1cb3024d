package playlist

import (
	"bytes"
	"cmp"
	"encoding/xml"
	"errors"
	"hash"
	"hash/fnv"
	"io"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"
)

// A DASH is a summary of a DASH MPD. Segment templates are not expanded.
type DASH struct {
	Live      bool          // type="dynamic"
	Update    time.Duration // minimumUpdatePeriod; 0 if absent
	Window    time.Duration // timeShiftBufferDepth, at most MaxDuration; 0 if absent
	Segment   time.Duration // longest segment duration; 0 if unknown
	Born      time.Time     // availabilityStartTime; zero if absent
	End       time.Duration // of the last listed segment, since Born; 0 if players calculate the segments
	Period    string        // id of the last Period, or else its start
	Sum       uint64        // hash of the MPD without URLs and publishTime; changes when the media does
	Bandwidth int64         // peak bits per second: the sum of the best Representation per content type, in any Period
	Folders   []string      // distinct segment directories, as URIs that end in a slash; at most 1000
	Beside    bool          // some segments are in the MPD's own directory, which Folders omits
	Ranges    []Range       // byte ranges of init segments, indexes and segments, in document order

	// Representations has the Codecs and Resolution of the first ones that declare a codec.
	Representations []Variant
	// Tracks has the segments of the Representations, up to 16 MiB.
	Tracks []Track
	// Clocks has the first HTTP URLs of UTCTiming.
	Clocks []Clock
}

// A Clock is a URL from which players take the time.
type Clock struct {
	URI    string
	IsHead bool // they read the Date of a HEAD, and not the body of a GET
}

const (
	maxFolders         = 1000
	maxRepresentations = 32
	maxClocks          = 8
	maxURI             = 4096 // bytes; longer attributes and URLs are ignored
)

// ErrNotMPD means that the text is not a DASH MPD.
var ErrNotMPD = errors.New("not an MPD")

// ReadMPD parses an MPD. If it is truncated or malformed, the result covers the part before the error.
func ReadMPD(text []byte) (*DASH, error) { return new(mpdParser).parse(text) }

func (p *mpdParser) parse(text []byte) (*DASH, error) {
	if len(text) > MaxSize || !bytes.Contains(text, []byte("MPD")) {
		return nil, ErrNotMPD
	}
	if !utf8.Valid(text) {
		text = bytes.ToValidUTF8(text, []byte("?"))
	}
	input := bytes.NewReader(text)
	x := xml.NewDecoder(input) // it does not read ahead in an io.ByteReader
	x.Strict = false
	// The relevant values are ASCII, so the declared encoding does not matter.
	x.CharsetReader = func(_ string, r io.Reader) (io.Reader, error) { return r, nil }
	for {
		token, err := x.RawToken()
		if err != nil {
			break
		}
		switch e := token.(type) {
		case xml.StartElement:
			if p.mpd == nil && e.Name.Local != "MPD" {
				return nil, ErrNotMPD
			}
			p.begin(e)
		case xml.EndElement:
			if p.mpd != nil {
				p.end(e.Name.Local)
				_, _ = input.Seek(p.readEntries(text[len(text)-input.Len():]), io.SeekCurrent) // stays within text
			}
		case xml.CharData:
			p.text(string(e))
		}
	}
	if p.mpd == nil {
		return nil, ErrNotMPD
	}
	p.endPeriod()
	p.mpd.Sum = p.hash.Sum64()
	return p.mpd, nil
}

// The nesting levels of an MPD.
const (
	inMPD = iota
	inPeriod
	inAdaptationSet
	inRepresentation
	levels
)

// An mpdParser holds the state of ReadMPD.
type mpdParser struct {
	mpd *DASH // nil before the root element

	level          int
	base           [levels]string // BaseURL per level
	media          [levels]string // SegmentTemplate@media per level
	init           [levels]string // SegmentTemplate@initialization per level
	scale          [levels]float64
	inBase         bool
	content        string  // content type of the AdaptationSet, such as "video"
	format         Variant // of the AdaptationSet
	id             string  // of the Representation
	bandwidth      string  // of the Representation
	hasSegmentList bool    // the Representation has SegmentURLs, which override the template
	hasMaxDuration bool    // the MPD has maxSegmentDuration
	rangeURIs      int     // total bytes of the URIs in DASH.Ranges

	trackParser

	start    float64 // of the Period, in seconds
	offset   float64 // presentationTimeOffset
	ticks    float64 // end of the last listed segment; +Inf if it repeats until the next update
	duration float64 // of each segment in a SegmentList, in ticks

	hash     hash.Hash64      // becomes DASH.Sum
	hashed   []byte           // the buffer of hashElement
	maxRates map[string]int64 // highest bandwidth per content type in this Period
	folders  map[string]bool  // the set of DASH.Folders
}

func (p *mpdParser) begin(e xml.StartElement) {
	name := e.Name.Local
	switch name {
	case "MPD":
		p.root(e)
	case "Period":
		p.enter(inPeriod)
		p.mpd.Period = cmp.Or(attrValue(e, "id"), attrValue(e, "start"))
		p.start, p.mpd.End = xsSeconds(attrValue(e, "start")), 0
	case "AdaptationSet":
		p.enter(inAdaptationSet)
		p.content, p.format = contentOf(e), formatOf(e, Variant{})
	case "Representation":
		p.enter(inRepresentation)
		p.id, p.bandwidth, p.hasSegmentList = attrValue(e, "id"), attrValue(e, "bandwidth"), false
		if v := formatOf(e, p.format); v.Codecs != "" && len(p.mpd.Representations) < maxRepresentations {
			p.mpd.Representations = append(p.mpd.Representations, v)
		}
		content := cmp.Or(contentOf(e), p.content)
		if len(p.maxRates) < maxFolders {
			p.maxRates[content] = max(p.maxRates[content], parseBitrate(p.bandwidth))
		}
	case "BaseURL":
		p.inBase = p.base[p.level] == "" // later BaseURLs are alternatives
	case "SegmentTemplate", "SegmentList":
		p.template(e)
	case "S":
		p.segment(attrValue(e, "d"))
		p.timelineEntry(e)
	case "SegmentURL":
		p.hasSegmentList = true
		p.ticks += p.duration
		p.addMedia(attrValue(e, "media"))
		p.addRange(cmp.Or(attrValue(e, "index"), attrValue(e, "media")), attrValue(e, "indexRange"))
		p.addRange(attrValue(e, "media"), attrValue(e, "mediaRange"))
	case "Initialization":
		p.addRange(attrValue(e, "sourceURL"), attrValue(e, "range"))
	case "UTCTiming":
		p.addClocks(attrValue(e, "schemeIdUri"), attrValue(e, "value"))
	}
	p.beginTrackElement(e)
	p.hashElement(e)
}

// addClocks adds the URLs of a UTCTiming element. Players differ in whether they apply BaseURL to them.
func (p *mpdParser) addClocks(scheme, urls string) {
	method, isHTTP := strings.CutPrefix(scheme, "urn:mpeg:dash:utc:http-")
	if !isHTTP {
		return
	}
	for ref := range strings.FieldsSeq(urls) {
		for _, uri := range []string{ref, resolveRef(p.base[inMPD], ref)} {
			clock := Clock{uri, strings.HasPrefix(method, "head:")}
			if len(p.mpd.Clocks) < maxClocks && !slices.Contains(p.mpd.Clocks, clock) {
				p.mpd.Clocks = append(p.mpd.Clocks, clock)
			}
		}
	}
}

// hashElement adds an element and its attributes to DASH.Sum.
func (p *mpdParser) hashElement(e xml.StartElement) {
	b := append(p.hashed[:0], e.Name.Local...)
	for _, a := range e.Attr {
		switch a.Name.Local {
		// These attributes are not hashed, because they may hold access tokens or the current time.
		case "media", "initialization", "index", "sourceURL", "href", "schemaLocation", "publishTime":
		default:
			b = append(append(b, ' '), a.Name.Local...)
			b = append(append(b, '='), a.Value...)
		}
	}
	p.hash.Write(b)
	p.hashed = b
}

func (p *mpdParser) root(e xml.StartElement) {
	p.mpd = &DASH{Live: attrValue(e, "type") == "dynamic", Update: xsDuration(attrValue(e, "minimumUpdatePeriod")),
		Segment: xsDuration(attrValue(e, "maxSegmentDuration")),
		Window:  xsDuration(attrValue(e, "timeShiftBufferDepth")),
		Born:    parseDateTime(attrValue(e, "availabilityStartTime"))}
	p.hash = fnv.New64a()
	p.hasMaxDuration, p.maxRates, p.folders = p.mpd.Segment > 0, map[string]int64{}, map[string]bool{}
}

// enter records that the parser has entered an MPD element at the given nesting level. It clears the base URLs, segment
// templates and timescales that earlier elements set at that level or deeper.
func (p *mpdParser) enter(level int) {
	p.level = level
	for i := level; i < levels; i++ {
		p.base[i], p.media[i], p.init[i], p.scale[i] = "", "", "", 0
	}
}

func (p *mpdParser) end(name string) {
	switch name {
	case "Representation":
		if !p.hasSegmentList {
			p.addMedia(innermost(p.media))
			if first := innermost(p.init); first != "" {
				p.addFolder(p.expand(first))
			}
		}
		p.endTrack()
		p.level = inAdaptationSet
	case "AdaptationSet":
		p.level = inPeriod
	case "Period":
		p.endPeriod()
		p.level = inMPD
	case "BaseURL":
		p.inBase = false
	case "SegmentTimeline", "SegmentList":
		p.endSegments()
	}
}

func (p *mpdParser) text(s string) {
	if s = strings.TrimSpace(s); p.inBase && len(p.base[p.level])+len(s) <= maxURI {
		p.base[p.level] += s
	}
}

// template parses a SegmentTemplate or SegmentList. Absent attributes are inherited from outer levels.
func (p *mpdParser) template(e xml.StartElement) {
	p.media[p.level], p.init[p.level] = attrValue(e, "media"), attrValue(e, "initialization")
	if n, err := strconv.ParseFloat(attrValue(e, "timescale"), 64); err == nil && n > 0 {
		p.scale[p.level] = n
	}
	p.segment(attrValue(e, "duration"))
	p.offset, p.duration = attrNumber(e, "presentationTimeOffset"), attrNumber(e, "duration")
	p.ticks = p.offset + max(0, attrNumber(e, "startNumber")-1)*p.duration
}

// timelineEntry adds an S element to the listed segments.
func (p *mpdParser) timelineEntry(e xml.StartElement) {
	if attrValue(e, "t") != "" {
		p.ticks = attrNumber(e, "t")
	}
	repeats := attrNumber(e, "r")
	if repeats < 0 {
		repeats = math.Inf(1)
	}
	p.ticks += (1 + repeats) * attrNumber(e, "d")
}

// endSegments raises DASH.End to the end of the segments that have just been listed.
func (p *mpdParser) endSegments() {
	seconds := p.start + (p.ticks-p.offset)/p.timescale()
	if seconds > p.start && seconds < math.MaxInt64/float64(time.Second) {
		p.mpd.End = max(p.mpd.End, time.Duration(seconds*float64(time.Second)))
	}
}

// timescale returns the ticks per second at the current level.
func (p *mpdParser) timescale() float64 {
	scale := 1.0
	for _, s := range p.scale[:p.level+1] {
		if s > 0 {
			scale = s
		}
	}
	return scale
}

// segment raises DASH.Segment, the longest segment duration, to the given duration if that is longer. ticks is in
// timescale units.
func (p *mpdParser) segment(ticks string) {
	n, err := strconv.ParseFloat(ticks, 64)
	if err != nil || !(n > 0) || p.hasMaxDuration {
		return
	}
	p.mpd.Segment = max(p.mpd.Segment, cappedDuration(n/p.timescale()))
}

// innermost returns the segment URL template of the most deeply nested MPD element that has one.
func innermost(templates [levels]string) string {
	slices.Reverse(templates[:])
	return cmp.Or(templates[:]...)
}

// resolve resolves ref against the current BaseURLs.
func (p *mpdParser) resolve(ref string) (uri string) {
	for _, b := range p.base {
		uri = resolveRef(uri, b)
	}
	return resolveRef(uri, ref)
}

// addRange adds the bytes "first-last" of a URL to DASH.Ranges, until their URIs total 16 MiB.
func (p *mpdParser) addRange(ref, byteRange string) {
	from, to, ok := strings.Cut(byteRange, "-")
	if !ok {
		return
	}
	first, err1 := strconv.ParseInt(from, 10, 64)
	last, err2 := strconv.ParseInt(to, 10, 64)
	if cmp.Or(err1, err2) != nil || p.rangeURIs > 4*MaxSize {
		return
	}
	if r := (Range{p.resolve(ref), first, last - first + 1}); r.isPartial() {
		p.mpd.Ranges = append(p.mpd.Ranges, r)
		p.rangeURIs += len(r.URI)
	}
}

// expand returns the URI of a segment or template of the current Representation, or its BaseURL if ref is empty.
func (p *mpdParser) expand(ref string) string {
	if strings.Contains(ref, "$") {
		ref = strings.NewReplacer("$RepresentationID$", p.id, "$Bandwidth$", p.bandwidth).Replace(ref)
	}
	return p.resolve(ref)
}

// addMedia adds a segment or template to DASH.Folders and to its track.
func (p *mpdParser) addMedia(ref string) {
	uri := p.expand(ref)
	p.addFolder(uri)
	p.addSegment(uri)
}

// addFolder adds the directory of a segment to DASH.Folders. It skips directories whose names vary per segment.
func (p *mpdParser) addFolder(uri string) {
	p.mpd.Beside = p.mpd.Beside || uri != "" && !strings.Contains(uri, "/")
	uri = uri[:strings.LastIndexByte(uri, '/')+1]
	if uri != "" && len(uri) <= maxURI && !strings.Contains(uri, "$") && len(p.mpd.Folders) < maxFolders &&
		!p.folders[uri] {
		p.folders[uri] = true
		p.mpd.Folders = append(p.mpd.Folders, uri)
	}
}

// endPeriod updates DASH.Bandwidth at the end of a Period.
func (p *mpdParser) endPeriod() {
	var sum int64
	for _, r := range p.maxRates {
		sum += r
	}
	p.mpd.Bandwidth = max(p.mpd.Bandwidth, min(sum, MaxRate))
	clear(p.maxRates)
}

// resolveRef resolves ref against base (RFC 3986 §5.2), without removing dot segments.
func resolveRef(base, ref string) string {
	scheme, _, _ := strings.Cut(ref, "/")
	if strings.HasPrefix(ref, "/") || strings.Contains(scheme, ":") {
		return ref
	}
	if ref == "" {
		return base
	}
	return base[:strings.LastIndexByte(base, '/')+1] + ref
}

// contentOf returns the content type of an element, from contentType or mimeType.
func contentOf(e xml.StartElement) string {
	mainType, _, _ := strings.Cut(attrValue(e, "mimeType"), "/")
	return cmp.Or(attrValue(e, "contentType"), mainType)
}

// formatOf returns the codecs and the resolution of an element, which inherits those of its parent.
func formatOf(e xml.StartElement, parent Variant) Variant {
	v := Variant{Codecs: cmp.Or(attrValue(e, "codecs"), parent.Codecs), Resolution: parent.Resolution}
	if width := attrValue(e, "width"); width != "" {
		v.Resolution = width + "x" + attrValue(e, "height")
	}
	return v
}

func attrValue(e xml.StartElement, name string) string {
	for _, a := range e.Attr {
		if a.Name.Local == name && len(a.Value) <= maxURI {
			return a.Value
		}
	}
	return ""
}

// attrNumber returns a numeric attribute, or 0 if it is absent or malformed.
func attrNumber(e xml.StartElement, name string) float64 {
	text := attrValue(e, name)
	if text == "" { // spares the allocation of an error
		return 0
	}
	n, _ := strconv.ParseFloat(text, 64)
	return n
}

// xsDurations matches an xs:duration. It accepts but ignores years and months, which appear in practice only as zeros.
var xsDurations = regexp.MustCompile(`^P(?:\d+Y)?(?:\d+M)?(?:(\d+)D)?(?:T(?:(\d+)H)?(?:(\d+)M)?(?:([\d.]+)S)?)?$`)

// xsDuration parses an xs:duration, capped at MaxDuration. It returns 0 if s is malformed.
func xsDuration(s string) time.Duration { return cappedDuration(xsSeconds(s)) }

func cappedDuration(seconds float64) time.Duration {
	return time.Duration(min(seconds, MaxDuration.Seconds()) * float64(time.Second))
}

func xsSeconds(s string) float64 {
	found := xsDurations.FindStringSubmatch(strings.TrimSpace(s))
	if found == nil {
		return 0
	}
	total := 0.0
	for i, unit := range []float64{24 * 3600, 3600, 60, 1} {
		n, _ := strconv.ParseFloat(found[i+1], 64) // "" gives 0
		total += n * unit
	}
	return total
}
