package playlist

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
)

// An HLS is a parsed multivariant or media playlist. Its URIs are unresolved, with variables substituted.
type HLS struct {
	Multivariant bool
	Variants     []Variant // only in a multivariant playlist
	Media        []Media   // likewise; unlike Variants, it has the renditions without a URI too

	Target        time.Duration // target duration; 0 if absent
	PartTarget    time.Duration // part target duration; 0 without partial segments
	HoldBack      time.Duration // HOLD-BACK: the least distance from the end at which to play; 0 if absent
	Sequence      uint64        // EXT-X-MEDIA-SEQUENCE; a delta update's skipped segments start here
	Skipped       uint64        // segments omitted by a delta update (EXT-X-SKIP)
	Discontinuity uint64        // EXT-X-DISCONTINUITY-SEQUENCE
	Ended         bool          // EXT-X-ENDLIST
	Stored        bool          // Ended or VOD
	VOD           bool          // EXT-X-PLAYLIST-TYPE:VOD
	Misnumbered   bool          // a sequence number or count was malformed, so the position is unreliable
	Independent   bool          // EXT-X-INDEPENDENT-SEGMENTS: every segment starts with a keyframe
	Blocks        bool          // CAN-BLOCK-RELOAD: the server supports blocking reloads

	Segments []MediaSegment
	Parts    []PartialSegment // partial segments, in playlist order
	Open     int              // how many of the last Parts belong to the unfinished segment
	Hint     string           // URI of the preload hint for the next part
	Break    bool             // MediaSegment.Break of the unfinished segment
	Hints    []string         // URIs of all preload hints
	Inits    []Range          // init segments (EXT-X-MAP), in playlist order
	Markers  []Marker         // the last ad markers, in playlist order

	// Ranges has the byte ranges of init segments, parts and segments, in playlist order.
	Ranges []Range

	exports []string // a multivariant playlist's hlsParser.variables
}

// A Variant is a variant stream, I-frame playlist or rendition of a multivariant playlist.
type Variant struct {
	URI        string
	Bandwidth  int64  // peak bits per second; 0 if unknown, and for renditions
	Codecs     string // comma-separated RFC 6381 codec strings; "" if absent
	Resolution string // such as "1280x720"; "" if absent
	IFrames    bool   // EXT-X-I-FRAME-STREAM-INF
	Rendition  bool   // EXT-X-MEDIA, such as another language or camera angle

	Audio   string // a variant's AUDIO group, or an audio rendition's GROUP-ID
	Default bool   // the rendition has DEFAULT=YES

	Subtitles, Captions string // a variant's SUBTITLES and CLOSED-CAPTIONS groups

	isDescription bool // the rendition is an audio description
}

// A Media holds the attributes of an EXT-X-MEDIA tag.
type Media struct {
	Type            MediaType
	GroupID         string
	URI             string // "" if the rendition is part of the variant stream
	Name, Language  string
	Characteristics string // comma-separated
	InstreamID      string // of closed captions, such as "CC1"
	IsDefault       bool
	IsForced        bool
}

// A MediaType is the TYPE of an EXT-X-MEDIA tag.
type MediaType string

// The types of renditions other than video.
const (
	AudioMedia     MediaType = "AUDIO"
	SubtitlesMedia MediaType = "SUBTITLES"
	CaptionsMedia  MediaType = "CLOSED-CAPTIONS"
)

// An EncryptionKey holds the attributes of an EXT-X-KEY tag.
type EncryptionKey struct {
	Method string // such as "AES-128" or "SAMPLE-AES"
	Format string // KEYFORMAT; "identity" without DRM
	URI    string // location of the key
	IV     string // hexadecimal with 0x; "" means the media sequence number
}

// A Range is a file or a byte range of one.
type Range struct {
	URI    string
	Offset int64 // bytes
	Size   int64 // bytes; 0 for the whole file
}

// isPartial reports whether r is a byte range whose end does not overflow.
func (r Range) isPartial() bool { return r.Offset >= 0 && r.Offset+r.Size > r.Offset }

// A MediaSegment is one segment of an HLS media playlist.
type MediaSegment struct {
	Range
	Length time.Duration
	Time   time.Time // EXT-X-PROGRAM-DATE-TIME; zero unless this segment has the tag
	Gap    bool      // EXT-X-GAP
	Break  bool      // follows EXT-X-DISCONTINUITY or a repeated EXT-X-MAP
	Init   int       // index of its init segment in HLS.Inits, or -1

	Locks     []EncryptionKey // alternative keys, one per format; empty if not encrypted
	InitLocks []EncryptionKey // the keys of its init segment
}

// A PartialSegment is an LL-HLS part (EXT-X-PART).
type PartialSegment struct {
	URI    string
	Gap    bool
	Length time.Duration
}

// First returns the media sequence number of the first listed segment.
func (h *HLS) First() uint64 { return h.Sequence + h.Skipped }

// Next returns the media sequence number after the last listed segment.
func (h *HLS) Next() uint64 { return h.First() + uint64(len(h.Segments)) }

// AudioURI returns the URI of the default audio rendition of a variant. It returns "" if the variant has muxed audio or
// none.
func (h *HLS) AudioURI(of *Variant) string {
	var best Variant
	for _, v := range h.Variants {
		if v.Rendition && v.Audio != "" && v.Audio == of.Audio && (best.URI == "" || v.isPreferredTo(&best)) {
			best = v
		}
	}
	return best.URI
}

// isPreferredTo reports whether rendition v is better than an earlier one for viewers that cannot choose.
func (v *Variant) isPreferredTo(o *Variant) bool {
	if v.isDescription != o.isDescription {
		return o.isDescription
	}
	return v.Default && !o.Default
}

// ErrNotHLS means that the text is not an HLS playlist. M3U lists of radio stations and IPTV channels have the same
// extension and first line.
var ErrNotHLS = errors.New("not an HLS playlist")

// ReadHLS parses an HLS playlist. It fails with ErrNotHLS for other text, and for sequence numbers above MaxSequence.
// References to IMPORT and QUERYPARAM variables stay in its URIs as "{$name}".
func ReadHLS(text []byte) (*HLS, error) { return ReadHLSFrom(text, "", nil) }

// ReadHLSFrom is like ReadHLS for a client that knows where the playlist came from. QUERYPARAM variables get their
// values from query, the raw query of the playlist's URL after redirects. IMPORT variables get theirs from parent, the
// multivariant playlist that listed it, which may be nil.
func ReadHLSFrom(text []byte, query string, parent *HLS) (*HLS, error) {
	if !mayBeHLS(text) {
		return nil, ErrNotHLS
	}
	return parseHLS(string(normalizeText(text)), query, parent)
}

func mayBeHLS(text []byte) bool { return IsHLS(text) && len(text) <= MaxSize }

// parseHLS parses a normalized text. The strings of the result are parts of it.
func parseHLS(lines, query string, parent *HLS) (*HLS, error) {
	r := hlsParser{hls: &HLS{}, init: -1, query: query}
	if parent != nil {
		r.imports = parent.exports
	}
	r.hls.Segments = slices.Grow(r.hls.Segments, strings.Count(lines, "\n#EXTINF:"))
	for line := range strings.Lines(lines) {
		line = strings.TrimSpace(line)
		switch {
		case line == "":
		case line[0] == '#':
			tag, value, _ := strings.Cut(line, ":")
			r.tag(tag, strings.TrimSpace(value))
		case r.expectURI:
			r.uri(r.expand(line))
		}
	}
	switch {
	case r.err != nil:
		return nil, r.err
	case !r.hlsOnly:
		return nil, ErrNotHLS
	}
	r.hls.Break = r.segment.Break
	if r.hls.Multivariant {
		r.hls.exports = r.variables
	}
	return r.hls, nil
}

// An hlsParser holds the state of ReadHLS.
type hlsParser struct {
	hls     *HLS
	hlsOnly bool // an EXT-X tag was seen, so this is not a plain M3U list
	err     error

	variant       Variant         // attributes for the next URI line
	segment       MediaSegment    // attributes for the next URI line
	partEnd       int64           // where the byte range of the latest part ends
	init          int             // index of the latest EXT-X-MAP
	keys          []EncryptionKey // current keys, one per format; copy-on-write
	initKeys      []EncryptionKey // keys of the latest EXT-X-MAP
	relativeRange bool            // the segment has a BYTERANGE without an offset
	expectURI     bool            // a tag has announced a URI; players ignore other bare lines

	lastInfo   string // the value of the latest EXTINF, which most segments repeat
	lastLength time.Duration

	variables []string // alternating "{$name}" and value (EXT-X-DEFINE)
	imports   []string // the variables of the multivariant playlist
	query     string   // of the playlist's URL
	replacer  *strings.Replacer
	expanded  int // total bytes produced by variable substitution
}

func (p *hlsParser) tag(tag, value string) {
	h := p.hls
	p.hlsOnly = p.hlsOnly || strings.HasPrefix(tag, "#EXT-X-")
	switch tag {
	case "#EXT-X-STREAM-INF":
		h.Multivariant = true
		p.variant, p.expectURI = Variant{
			Bandwidth: p.bandwidth(value), Codecs: p.attribute(value, "CODECS"), Audio: p.attribute(value, "AUDIO"),
			Subtitles: p.attribute(value, "SUBTITLES"), Captions: p.attribute(value, "CLOSED-CAPTIONS"),
			Resolution: p.attribute(value, "RESOLUTION"),
		}, true
	case "#EXT-X-I-FRAME-STREAM-INF":
		h.Multivariant = true
		p.add(Variant{URI: p.attribute(value, "URI"), Bandwidth: p.bandwidth(value), IFrames: true})
	case "#EXT-X-MEDIA":
		h.Multivariant = true
		p.media(value)
	case "#EXT-X-DEFINE":
		p.define(value)
	case "#EXT-X-TARGETDURATION":
		h.Target = parseSeconds(value)
	case "#EXT-X-MEDIA-SEQUENCE":
		h.Sequence = p.number(tag, value)
	case "#EXT-X-DISCONTINUITY-SEQUENCE":
		h.Discontinuity = p.number(tag, value)
	case "#EXT-X-SKIP":
		h.Skipped = p.number(tag, p.attribute(value, "SKIPPED-SEGMENTS"))
	case "#EXT-X-ENDLIST":
		h.Ended, h.Stored = true, true
	case "#EXT-X-PLAYLIST-TYPE":
		h.VOD = value == "VOD"
		h.Stored = h.Stored || h.VOD
	case "#EXT-X-INDEPENDENT-SEGMENTS":
		h.Independent = true
	case "#EXT-X-SERVER-CONTROL":
		h.Blocks = p.attribute(value, "CAN-BLOCK-RELOAD") == "YES"
		h.HoldBack = parseSeconds(p.attribute(value, "HOLD-BACK"))
	case "#EXT-X-PART-INF":
		h.PartTarget = parseSeconds(p.attribute(value, "PART-TARGET"))
	default:
		p.segmentTag(tag, value)
	}
}

// segmentTag parses a tag that applies to a segment or a partial segment.
func (p *hlsParser) segmentTag(tag, value string) {
	h := p.hls
	switch tag {
	case "#EXTINF":
		if value != p.lastInfo {
			length, _, _ := strings.Cut(value, ",")
			p.lastInfo, p.lastLength = value, parseSeconds(length)
		}
		p.segment.Length, p.expectURI = p.lastLength, true
	case "#EXT-X-BYTERANGE":
		p.segment.Size, p.segment.Offset, p.relativeRange = parseByteRange(value)
	case "#EXT-X-GAP":
		p.segment.Gap = true
	case "#EXT-X-DISCONTINUITY":
		p.segment.Break = true
	case "#EXT-X-PROGRAM-DATE-TIME":
		p.segment.Time = parseDateTime(value)
	case "#EXT-X-KEY":
		p.key(value)
	case "#EXT-X-MAP":
		m := Range{URI: p.attribute(value, "URI")}
		m.Size, m.Offset, _ = parseByteRange(p.attribute(value, "BYTERANGE"))
		p.segment.Break = p.segment.Break || p.init >= 0 && h.Inits[p.init] == m
		h.Inits = append(h.Inits, m)
		p.addRange(m)
		p.init, p.initKeys = len(h.Inits)-1, p.keys
	case "#EXT-X-PART":
		h.Parts = append(h.Parts, PartialSegment{
			p.attribute(value, "URI"), p.attribute(value, "GAP") == "YES", parseSeconds(p.attribute(value, "DURATION")),
		})
		h.Open++
		p.partRange(h.Parts[len(h.Parts)-1].URI, p.attribute(value, "BYTERANGE"))
	case "#EXT-X-PRELOAD-HINT":
		uri := p.attribute(value, "URI")
		if p.attribute(value, "TYPE") == "PART" {
			h.Hint = uri
		}
		h.Hints = append(h.Hints, uri)
	default:
		p.markerTag(tag, value)
	}
}

// partRange parses the BYTERANGE of a part. Without an offset, it follows the previous part of the same file.
func (p *hlsParser) partRange(uri, byteRange string) {
	size, offset, isRelative := parseByteRange(byteRange)
	if n := len(p.hls.Parts); isRelative && n > 1 && p.hls.Parts[n-2].URI == uri {
		offset = p.partEnd
	}
	p.partEnd = offset + size
	p.addRange(Range{uri, offset, size})
}

func (p *hlsParser) addRange(r Range) {
	if r.isPartial() {
		p.hls.Ranges = append(p.hls.Ranges, r)
	}
}

// media parses EXT-X-MEDIA.
func (p *hlsParser) media(list string) {
	get := func(name string) string { return p.attribute(list, name) }
	m := Media{
		Type: MediaType(get("TYPE")), GroupID: get("GROUP-ID"), URI: get("URI"), Name: get("NAME"),
		Language: get("LANGUAGE"), Characteristics: get("CHARACTERISTICS"), InstreamID: get("INSTREAM-ID"),
		IsDefault: get("DEFAULT") == "YES", IsForced: get("FORCED") == "YES",
	}
	v := Variant{URI: m.URI, Rendition: true, Default: m.IsDefault}
	if m.Type == AudioMedia {
		v.Audio, v.isDescription = m.GroupID, strings.Contains(m.Characteristics, "describes-video")
	}
	p.add(v)
	if len(p.hls.Media) < maxMedia {
		p.hls.Media = append(p.hls.Media, m)
	}
}

// maxMedia bounds HLS.Media.
const maxMedia = 1024

// uri handles a URI line, which completes a variant or a segment.
func (p *hlsParser) uri(uri string) {
	h := p.hls
	if h.Multivariant {
		p.variant.URI = uri
		p.add(p.variant)
		p.variant, p.expectURI = Variant{}, false
		return
	}
	s := p.segment
	s.URI, s.Init, s.Locks, s.InitLocks = uri, p.init, p.keys, p.initKeys
	// A byte range without an offset follows the previous one (RFC 8216 §4.3.2.2).
	if n := len(h.Segments); p.relativeRange && n > 0 && h.Segments[n-1].URI == uri {
		s.Offset = h.Segments[n-1].Offset + h.Segments[n-1].Size
	}
	h.Segments = append(h.Segments, s)
	p.addRange(s.Range)
	p.segment, p.relativeRange, p.expectURI, h.Open = MediaSegment{}, false, false, 0
}

// maxKeyFormats bounds the number of keys that apply to one segment.
const maxKeyFormats = 4

// key parses EXT-X-KEY. The new key replaces only the previous key of the same format.
func (p *hlsParser) key(value string) {
	k := EncryptionKey{
		p.attribute(value, "METHOD"), p.attribute(value, "KEYFORMAT"), p.attribute(value, "URI"),
		p.attribute(value, "IV"),
	}
	if k.Method == "NONE" {
		p.keys = nil
		return
	}
	k.Format = cmp.Or(k.Format, "identity")
	others := slices.DeleteFunc(slices.Clone(p.keys), func(o EncryptionKey) bool { return o.Format == k.Format })
	if len(others) < maxKeyFormats {
		p.keys = append(others, k)
	}
}

func (p *hlsParser) add(v Variant) {
	if v.URI != "" { // muxed renditions have no URI
		p.hls.Variants = append(p.hls.Variants, v)
	}
}

func (p *hlsParser) bandwidth(list string) int64 { return parseBitrate(p.attribute(list, "BANDWIDTH")) }

// attribute returns the value of one attribute in an attribute list, or "".
func (p *hlsParser) attribute(list, name string) string {
	for n, v := range attributes(list) {
		if n == name {
			return p.expand(v)
		}
	}
	return ""
}

// number parses the leading digits of s, and ignores the rest as players do.
func (p *hlsParser) number(tag, s string) uint64 {
	digits := len(s) - len(strings.TrimLeft(s, "0123456789"))
	p.hls.Misnumbered = p.hls.Misnumbered || digits == 0 || digits < len(s)
	if digits == 0 {
		return 0
	}
	n, err := strconv.ParseUint(s[:digits], 10, 64)
	if p.err == nil && (err != nil || n > MaxSequence) {
		p.err = fmt.Errorf("%s: %.40q is out of range", tag, s)
	}
	return n
}

// parseByteRange parses "n[@o]". relative is true if there is no offset. length is 0 if s is malformed.
func parseByteRange(s string) (length, offset int64, relative bool) {
	n, o, hasOffset := strings.Cut(s, "@")
	length, err := strconv.ParseInt(n, 10, 64)
	if err != nil || length < 0 {
		return 0, 0, false
	}
	if hasOffset {
		offset, err = strconv.ParseInt(o, 10, 64)
		if err != nil || offset < 0 {
			return 0, 0, false
		}
	}
	return length, offset, !hasOffset
}

const (
	maxVariables = 32
	maxName      = 64   // bytes of a variable's name
	maxVariable  = 4096 // bytes of a variable's value
)

// define parses EXT-X-DEFINE. A variable whose value is unknown stays undefined.
func (p *hlsParser) define(list string) {
	name, value := p.variable(list)
	if name != "" && len(name) <= maxName && len(value) <= maxVariable && len(p.variables) < 2*maxVariables {
		p.variables = append(p.variables, "{$"+name+"}", value)
		p.replacer = strings.NewReplacer(p.variables...)
	}
}

// variable returns the name and value that an EXT-X-DEFINE tag declares. The name is "" if the value is unknown.
func (p *hlsParser) variable(list string) (name, value string) {
	if name = p.attribute(list, "IMPORT"); name != "" {
		for pair := range slices.Chunk(p.imports, 2) {
			if pair[0] == "{$"+name+"}" {
				return name, pair[1]
			}
		}
	} else if name = p.attribute(list, "QUERYPARAM"); name != "" {
		for parameter := range strings.SplitSeq(p.query, "&") {
			if escaped, ok := strings.CutPrefix(parameter, name+"="); ok {
				if value, err := url.PathUnescape(escaped); err == nil { // unlike in a form, "+" is not a space
					return name, value
				}
			}
		}
	}
	return p.attribute(list, "NAME"), p.attribute(list, "VALUE")
}

// expand substitutes EXT-X-DEFINE variables in s. Once the expanded strings of a playlist exceed MaxSize in total, it
// returns s unchanged.
func (p *hlsParser) expand(s string) string {
	if p.replacer == nil || len(s) > maxURI || p.expanded > MaxSize || !strings.Contains(s, "{$") {
		return s
	}
	t := p.replacer.Replace(s)
	p.expanded += len(t)
	return t
}
