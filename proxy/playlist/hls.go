package playlist

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

// An HLS is a parsed multivariant or media playlist. Its URIs are unresolved, with variables substituted.
type HLS struct {
	Multivariant bool
	Variants     []Variant // only in a multivariant playlist

	Target        time.Duration // target duration; 0 if absent
	PartTarget    time.Duration // part target duration; 0 without partial segments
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
}

// A Variant is a variant stream, I-frame playlist or rendition of a multivariant playlist.
type Variant struct {
	URI       string
	Bandwidth int64  // peak bits per second; 0 if unknown, and for renditions
	Codecs    string // comma-separated RFC 6381 codec strings; "" if absent
	IFrames   bool   // EXT-X-I-FRAME-STREAM-INF
	Rendition bool   // EXT-X-MEDIA, such as another language or camera angle

	Audio   string // a variant's AUDIO group, or an audio rendition's GROUP-ID
	Default bool   // the rendition has DEFAULT=YES
}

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
		if v.Rendition && v.Audio != "" && v.Audio == of.Audio && (best.URI == "" || v.Default && !best.Default) {
			best = v
		}
	}
	return best.URI
}

// ErrNotHLS means that the text is not an HLS playlist. M3U lists of radio stations and IPTV channels have the same
// extension and first line.
var ErrNotHLS = errors.New("not an HLS playlist")

// ReadHLS parses an HLS playlist. It fails with ErrNotHLS for other text, and for sequence numbers above MaxSequence.
func ReadHLS(text []byte) (*HLS, error) {
	if !IsHLS(text) || len(text) > MaxSize {
		return nil, ErrNotHLS
	}
	r := hlsParser{hls: &HLS{}, init: -1}
	for line := range strings.Lines(string(normalizeText(text))) {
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
	return r.hls, nil
}

// An hlsParser holds the state of ReadHLS.
type hlsParser struct {
	hls     *HLS
	hlsOnly bool // an EXT-X tag was seen, so this is not a plain M3U list
	err     error

	variant       Variant         // attributes for the next URI line
	segment       MediaSegment    // attributes for the next URI line
	init          int             // index of the latest EXT-X-MAP
	keys          []EncryptionKey // current keys, one per format; copy-on-write
	initKeys      []EncryptionKey // keys of the latest EXT-X-MAP
	relativeRange bool            // the segment has a BYTERANGE without an offset
	expectURI     bool            // a tag has announced a URI; players ignore other bare lines

	variables []string // alternating "{$name}" and value (EXT-X-DEFINE)
	replacer  *strings.Replacer
	expanded  int // total bytes produced by variable substitution
}

func (r *hlsParser) tag(tag, value string) {
	h := r.hls
	r.hlsOnly = r.hlsOnly || strings.HasPrefix(tag, "#EXT-X-")
	switch tag {
	case "#EXT-X-STREAM-INF":
		h.Multivariant = true
		r.variant, r.expectURI = Variant{
			Bandwidth: r.bandwidth(value), Codecs: r.attribute(value, "CODECS"), Audio: r.attribute(value, "AUDIO"),
		}, true
	case "#EXT-X-I-FRAME-STREAM-INF":
		h.Multivariant = true
		r.add(Variant{URI: r.attribute(value, "URI"), Bandwidth: r.bandwidth(value), IFrames: true})
	case "#EXT-X-MEDIA":
		h.Multivariant = true
		v := Variant{URI: r.attribute(value, "URI"), Rendition: true, Default: r.attribute(value, "DEFAULT") == "YES"}
		if r.attribute(value, "TYPE") == "AUDIO" {
			v.Audio = r.attribute(value, "GROUP-ID")
		}
		r.add(v)
	case "#EXT-X-DEFINE":
		r.define(value)
	case "#EXT-X-TARGETDURATION":
		h.Target = parseSeconds(value)
	case "#EXT-X-MEDIA-SEQUENCE":
		h.Sequence = r.number(tag, value)
	case "#EXT-X-DISCONTINUITY-SEQUENCE":
		h.Discontinuity = r.number(tag, value)
	case "#EXT-X-SKIP":
		h.Skipped = r.number(tag, r.attribute(value, "SKIPPED-SEGMENTS"))
	case "#EXT-X-ENDLIST":
		h.Ended, h.Stored = true, true
	case "#EXT-X-PLAYLIST-TYPE":
		h.VOD = value == "VOD"
		h.Stored = h.Stored || h.VOD
	case "#EXT-X-INDEPENDENT-SEGMENTS":
		h.Independent = true
	case "#EXT-X-SERVER-CONTROL":
		h.Blocks = r.attribute(value, "CAN-BLOCK-RELOAD") == "YES"
	case "#EXT-X-PART-INF":
		h.PartTarget = parseSeconds(r.attribute(value, "PART-TARGET"))
	default:
		r.segmentTag(tag, value)
	}
}

// segmentTag parses a tag that applies to a segment or a partial segment.
func (r *hlsParser) segmentTag(tag, value string) {
	h := r.hls
	switch tag {
	case "#EXTINF":
		length, _, _ := strings.Cut(value, ",")
		r.segment.Length, r.expectURI = parseSeconds(length), true
	case "#EXT-X-BYTERANGE":
		r.segment.Size, r.segment.Offset, r.relativeRange = parseByteRange(value)
	case "#EXT-X-GAP":
		r.segment.Gap = true
	case "#EXT-X-DISCONTINUITY":
		r.segment.Break = true
	case "#EXT-X-PROGRAM-DATE-TIME":
		r.segment.Time = parseDateTime(value)
	case "#EXT-X-KEY":
		r.key(value)
	case "#EXT-X-MAP":
		m := Range{URI: r.attribute(value, "URI")}
		m.Size, m.Offset, _ = parseByteRange(r.attribute(value, "BYTERANGE"))
		r.segment.Break = r.segment.Break || r.init >= 0 && h.Inits[r.init] == m
		h.Inits = append(h.Inits, m)
		r.init, r.initKeys = len(h.Inits)-1, r.keys
	case "#EXT-X-PART":
		h.Parts = append(h.Parts, PartialSegment{
			r.attribute(value, "URI"), r.attribute(value, "GAP") == "YES", parseSeconds(r.attribute(value, "DURATION")),
		})
		h.Open++
	case "#EXT-X-PRELOAD-HINT":
		uri := r.attribute(value, "URI")
		if r.attribute(value, "TYPE") == "PART" {
			h.Hint = uri
		}
		h.Hints = append(h.Hints, uri)
	}
}

// uri handles a URI line, which completes a variant or a segment.
func (r *hlsParser) uri(uri string) {
	h := r.hls
	if h.Multivariant {
		r.variant.URI = uri
		r.add(r.variant)
		r.variant, r.expectURI = Variant{}, false
		return
	}
	s := r.segment
	s.URI, s.Init, s.Locks, s.InitLocks = uri, r.init, r.keys, r.initKeys
	// A byte range without an offset follows the previous one (RFC 8216 §4.3.2.2).
	if n := len(h.Segments); r.relativeRange && n > 0 && h.Segments[n-1].URI == uri {
		s.Offset = h.Segments[n-1].Offset + h.Segments[n-1].Size
	}
	h.Segments = append(h.Segments, s)
	r.segment, r.relativeRange, r.expectURI, h.Open = MediaSegment{}, false, false, 0
}

// maxKeyFormats bounds the number of keys that apply to one segment.
const maxKeyFormats = 4

// key parses EXT-X-KEY. The new key replaces only the previous key of the same format.
func (r *hlsParser) key(value string) {
	k := EncryptionKey{
		r.attribute(value, "METHOD"), r.attribute(value, "KEYFORMAT"), r.attribute(value, "URI"),
		r.attribute(value, "IV"),
	}
	if k.Method == "NONE" {
		r.keys = nil
		return
	}
	if k.Format == "" {
		k.Format = "identity"
	}
	others := slices.DeleteFunc(slices.Clone(r.keys), func(o EncryptionKey) bool { return o.Format == k.Format })
	if len(others) < maxKeyFormats {
		r.keys = append(others, k)
	}
}

func (r *hlsParser) add(v Variant) {
	if v.URI != "" { // muxed renditions have no URI
		r.hls.Variants = append(r.hls.Variants, v)
	}
}

func (r *hlsParser) bandwidth(list string) int64 { return parseBitrate(r.attribute(list, "BANDWIDTH")) }

// attribute returns the value of one attribute in an attribute list, or "".
func (r *hlsParser) attribute(list, name string) string {
	for n, v := range attributes(list) {
		if n == name {
			return r.expand(v)
		}
	}
	return ""
}

// number parses the leading digits of s, and ignores the rest as players do.
func (r *hlsParser) number(tag, s string) uint64 {
	digits := len(s) - len(strings.TrimLeft(s, "0123456789"))
	r.hls.Misnumbered = r.hls.Misnumbered || digits == 0 || digits < len(s)
	if digits == 0 {
		return 0
	}
	n, err := strconv.ParseUint(s[:digits], 10, 64)
	if r.err == nil && (err != nil || n > MaxSequence) {
		r.err = fmt.Errorf("%s: %.40q is out of range", tag, s)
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
	maxVariable  = 1024 // bytes of a variable's value
)

// define parses EXT-X-DEFINE. The values of IMPORT and QUERYPARAM variables are unknown here, so URIs keep their
// "{$name}" references.
func (r *hlsParser) define(list string) {
	name, value := r.attribute(list, "NAME"), r.attribute(list, "VALUE")
	if name != "" && len(name) <= maxName && len(value) <= maxVariable && len(r.variables) < 2*maxVariables {
		r.variables = append(r.variables, "{$"+name+"}", value)
		r.replacer = strings.NewReplacer(r.variables...)
	}
}

// expand substitutes EXT-X-DEFINE variables in s. Once the expanded strings of a playlist exceed MaxSize in total, it
// returns s unchanged.
func (r *hlsParser) expand(s string) string {
	if r.replacer == nil || len(s) > maxURI || r.expanded > MaxSize || !strings.Contains(s, "{$") {
		return s
	}
	t := r.replacer.Replace(s)
	r.expanded += len(t)
	return t
}
