package playlist

import (
	"bytes"
	"cmp"
	"encoding/xml"
	"errors"
	"hash"
	"hash/fnv"
	"io"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// A DASH is what there is to know of an MPD. Its segments are not expanded.
type DASH struct {
	Live      bool          // type="dynamic"
	Update    time.Duration // minimumUpdatePeriod, 0 if there is none
	Segment   time.Duration // the longest segment, 0 if unknown
	Born      time.Time     // availabilityStartTime, zero if there is none
	Period    string        // what tells the last Period from others: its id, else its start
	Sum       uint64        // of all that is said of the media, names aside: with another one the media has changed
	Bandwidth int64         // the most that a player needs, in bits a second: the best of each content, in the worst Period
	Folders   []string      // of the segments, as URIs that end in a slash, each once; at most 1000
	Beside    bool          // some are in the folder of the MPD itself, which is not in Folders
}

const (
	maxFolders = 1000
	maxURI     = 4096 // bytes; longer attributes and references are as good as none
)

// ErrNotMPD says that a text is no MPD.
var ErrNotMPD = errors.New("not an MPD")

// ReadMPD reads an MPD. Of one that breaks off, or has mistakes inside, it returns what stands
// before these.
func ReadMPD(text []byte) (*DASH, error) {
	if len(text) > MaxSize || !bytes.Contains(text, []byte("MPD")) {
		return nil, ErrNotMPD
	}
	x := xml.NewDecoder(bytes.NewReader(bytes.ToValidUTF8(text, []byte("?"))))
	x.Strict = false
	// What is of interest is ASCII, whatever the rest is encoded in.
	x.CharsetReader = func(_ string, r io.Reader) (io.Reader, error) { return r, nil }
	w := mpdParser{}
	for {
		token, err := x.RawToken()
		if err != nil {
			break
		}
		switch e := token.(type) {
		case xml.StartElement:
			if w.mpd == nil && e.Name.Local != "MPD" {
				return nil, ErrNotMPD
			}
			w.begin(e)
		case xml.EndElement:
			if w.mpd != nil {
				w.end(e.Name.Local)
			}
		case xml.CharData:
			w.text(string(e))
		}
	}
	if w.mpd == nil {
		return nil, ErrNotMPD
	}
	w.endPeriod()
	w.mpd.Sum = w.hash.Sum64()
	return w.mpd, nil
}

// The elements that contain one another.
const (
	inMPD = iota
	inPeriod
	inAdaptationSet
	inRepresentation
	levels
)

// A walk goes through the elements of an MPD.
type mpdParser struct {
	mpd *DASH // nil before the root

	level          int
	base           [levels]string // BaseURL on each level
	media          [levels]string // where SegmentTemplate has its segments
	init           [levels]string // and its init segments
	scale          [levels]float64
	inBase         bool
	content        string // of the AdaptationSet: "video"
	id             string // of the Representation
	bandwidth      string // its bandwidth
	hasSegmentList bool   // it lists its segments, so the template does not count
	hasMaxDuration bool   // the root tells the longest segment

	hash     hash.Hash64      // of what is in DASH.Sum
	maxRates map[string]int64 // by content, in this Period
	folders  map[string]bool  // the MPD's
}

func (w *mpdParser) begin(e xml.StartElement) {
	name := e.Name.Local
	switch name {
	case "MPD":
		w.root(e)
	case "Period":
		w.enter(inPeriod)
		w.mpd.Period = cmp.Or(attrValue(e, "id"), attrValue(e, "start"))
	case "AdaptationSet":
		w.enter(inAdaptationSet)
		w.content = contentOf(e)
	case "Representation":
		w.enter(inRepresentation)
		w.id, w.bandwidth, w.hasSegmentList = attrValue(e, "id"), attrValue(e, "bandwidth"), false
		content := contentOf(e)
		if content == "" {
			content = w.content
		}
		if len(w.maxRates) < maxFolders {
			w.maxRates[content] = max(w.maxRates[content], parseBitrate(w.bandwidth))
		}
	case "BaseURL":
		w.inBase = w.base[w.level] == "" // others are alternatives
	case "SegmentTemplate", "SegmentList":
		w.template(e)
	case "S":
		w.segment(attrValue(e, "d"))
	case "SegmentURL":
		w.hasSegmentList = true
		w.addFolder(attrValue(e, "media"))
	}
	w.hashElement(e)
}

// imprint takes in what an element says of the media.
func (w *mpdParser) hashElement(e xml.StartElement) {
	io.WriteString(w.hash, e.Name.Local) //nolint:errcheck // a hash takes everything
	for _, a := range e.Attr {
		switch a.Name.Local {
		case "media", "initialization", "index", "sourceURL", "href", "schemaLocation", "publishTime": // tokens and clocks
		default:
			io.WriteString(w.hash, " "+a.Name.Local+"="+a.Value) //nolint:errcheck // as above
		}
	}
}

func (w *mpdParser) root(e xml.StartElement) {
	w.mpd = &DASH{Live: attrValue(e, "type") == "dynamic", Update: xsDuration(attrValue(e, "minimumUpdatePeriod")),
		Segment: xsDuration(attrValue(e, "maxSegmentDuration")), Born: parseDateTime(attrValue(e, "availabilityStartTime"))}
	w.hash = fnv.New64a()
	w.hasMaxDuration, w.maxRates, w.folders = w.mpd.Segment > 0, map[string]int64{}, map[string]bool{}
}

// enter begins an element; what was said on its level was of its elder sibling.
func (w *mpdParser) enter(level int) {
	w.level = level
	for i := level; i < levels; i++ {
		w.base[i], w.media[i], w.init[i], w.scale[i] = "", "", "", 0
	}
}

func (w *mpdParser) end(name string) {
	switch name {
	case "Representation":
		if !w.hasSegmentList {
			w.addFolder(innermost(w.media))
			if first := innermost(w.init); first != "" {
				w.addFolder(first)
			}
		}
		w.level = inAdaptationSet
	case "AdaptationSet":
		w.level = inPeriod
	case "Period":
		w.endPeriod()
		w.level = inMPD
	case "BaseURL":
		w.inBase = false
	}
}

func (w *mpdParser) text(s string) {
	if s = strings.TrimSpace(s); w.inBase && len(w.base[w.level])+len(s) <= maxURI {
		w.base[w.level] += s
	}
}

// template reads a SegmentTemplate or SegmentList, which inherits what it does not say.
func (w *mpdParser) template(e xml.StartElement) {
	w.media[w.level], w.init[w.level] = attrValue(e, "media"), attrValue(e, "initialization")
	if n, err := strconv.ParseFloat(attrValue(e, "timescale"), 64); err == nil && n > 0 {
		w.scale[w.level] = n
	}
	w.segment(attrValue(e, "duration"))
}

// segment takes in the length of a segment, in units of its template.
func (w *mpdParser) segment(ticks string) {
	n, err := strconv.ParseFloat(ticks, 64)
	if err != nil || !(n > 0) || w.hasMaxDuration {
		return
	}
	scale := 1.0
	for _, s := range w.scale[:w.level+1] {
		if s > 0 {
			scale = s
		}
	}
	w.mpd.Segment = max(w.mpd.Segment, time.Duration(min(n/scale, MaxDuration.Seconds())*float64(time.Second)))
}

// innermost is the template that counts, of those on each level.
func innermost(templates [levels]string) (template string) {
	for _, t := range templates {
		if t != "" {
			template = t
		}
	}
	return template
}

// folder takes in where a segment of the open Representation is; "" is the file that BaseURL
// names. A folder that is another one for each segment is left out.
func (w *mpdParser) addFolder(media string) {
	uri := ""
	for _, b := range w.base {
		uri = resolveRef(uri, b)
	}
	uri = resolveRef(uri, strings.NewReplacer("$RepresentationID$", w.id, "$Bandwidth$", w.bandwidth).Replace(media))
	w.mpd.Beside = w.mpd.Beside || uri != "" && !strings.Contains(uri, "/")
	uri = uri[:strings.LastIndexByte(uri, '/')+1]
	if uri != "" && len(uri) <= maxURI && !strings.Contains(uri, "$") && len(w.mpd.Folders) < maxFolders && !w.folders[uri] {
		w.folders[uri] = true
		w.mpd.Folders = append(w.mpd.Folders, uri)
	}
}

// sum ends a Period.
func (w *mpdParser) endPeriod() {
	var sum int64
	for _, r := range w.maxRates {
		sum += r
	}
	w.mpd.Bandwidth = max(w.mpd.Bandwidth, min(sum, MaxRate))
	clear(w.maxRates)
}

// join resolves one reference against another (RFC 3986 §5.2), dots aside.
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

// contentOf returns what the attributes of an element say that it is.
func contentOf(e xml.StartElement) string {
	if c := attrValue(e, "contentType"); c != "" {
		return c
	}
	c, _, _ := strings.Cut(attrValue(e, "mimeType"), "/")
	return c
}

func attrValue(e xml.StartElement, name string) string {
	for _, a := range e.Attr {
		if a.Name.Local == name && len(a.Value) <= maxURI {
			return a.Value
		}
	}
	return ""
}

// xsDurations matches xs:duration up to days: what is longer is beyond reason, but may be there as
// zero.
var xsDurations = regexp.MustCompile(`^P(?:\d+Y)?(?:\d+M)?(?:(\d+)D)?(?:T(?:(\d+)H)?(?:(\d+)M)?(?:([\d.]+)S)?)?$`)

// xsDuration reads an xs:duration within reason; 0 if it is none.
func xsDuration(s string) time.Duration {
	found := xsDurations.FindStringSubmatch(strings.TrimSpace(s))
	if found == nil {
		return 0
	}
	total := 0.0
	for i, unit := range []float64{24 * 3600, 3600, 60, 1} {
		n, _ := strconv.ParseFloat(found[i+1], 64) // "" is 0
		total += n * unit
	}
	return time.Duration(min(total, MaxDuration.Seconds()) * float64(time.Second))
}
