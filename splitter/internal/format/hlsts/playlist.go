package hlsts

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"weir/proxy"
)

// versionTag is the lowest version that allows fractional durations (RFC 8216 §7).
const versionTag = "#EXT-X-VERSION:3\n"

const variantTag = "#EXT-X-STREAM-INF:"

// Playlist converts a multivariant or media playlist that package manifest has written. The warning names the codecs
// that are left out. The error is a *proxy.Refusal.
func Playlist(source []byte) (text []byte, warning string, err error) {
	parts := strings.Split(string(source), "\n"+variantTag)
	if len(parts) == 1 {
		return mediaPlaylist(parts[0]), "", nil
	}
	variants, omitted := selectVariants(parts[1:])
	if omitted != nil {
		warning = fmt.Sprintf("%s cannot carry %s; use index.m3u8", IndexName, strings.Join(omitted, ", "))
	}
	if variants == nil {
		return nil, "", &proxy.Refusal{Reason: proxy.UnsupportedCodec, Detail: warning}
	}
	return multivariantPlaylist(parts[0]+"\n", variants), warning, nil
}

func mediaPlaylist(source string) (b []byte) {
	var init string
	var sequence int64
	for line := range strings.Lines(source) {
		switch tag, value, _ := strings.Cut(line, ":"); tag {
		case "#EXT-X-VERSION":
			line = versionTag
		case "#EXT-X-MEDIA-SEQUENCE":
			sequence, _ = strconv.ParseInt(strings.TrimSpace(value), 10, 64)
		case "#EXT-X-MAP":
			init = attribute(line, "URI")
			continue
		case "#EXT-X-SERVER-CONTROL", "#EXT-X-PART-INF", "#EXT-X-PART", "#EXT-X-PRELOAD-HINT",
			"#EXT-X-RENDITION-REPORT":
			continue
		}
		if line[0] != '#' {
			if init != "" {
				line = segmentURI(init, line, sequence)
			}
			sequence++
		}
		b = append(b, line...)
	}
	return b
}

// attribute returns the value of a quoted attribute, or "".
func attribute(line, name string) string {
	_, value, _ := strings.Cut(line, name+`="`)
	value, _, _ = strings.Cut(value, `"`)
	return value
}

// A variant is a converted EXT-X-STREAM-INF tag with its URI.
type variant struct{ attributes, uri string }

var (
	carriedVideo = regexp.MustCompile(`^(avc[13]|hvc1|hev1)\b`)
	carriedAudio = regexp.MustCompile(`^(mp4a\.40\.([1-5]|29|3[2-4])|mp4a\.6[6-9B]|[ae]c-3|Opus)$`)
	audioGroup   = regexp.MustCompile(`,AUDIO="[^"]*"`)
	bandwidth    = regexp.MustCompile(`BANDWIDTH=\d+`)

	// mpegAudio replaces the codec strings that exist only for MP4.
	mpegAudio = strings.NewReplacer("mp4a.69", "mp4a.40.34", "mp4a.6B", "mp4a.40.34")
)

// selectVariants returns the variants that MPEG-TS can carry, and the codecs that it cannot. Silent variants are a last
// resort: the source has them for browsers, but a device would switch to one to save bandwidth.
func selectVariants(entries []string) (selected []variant, omitted []string) {
	var silent []variant
	for _, entry := range entries {
		attributes, uri, _ := strings.Cut(strings.TrimSpace(entry), "\n")
		declared := attribute(attributes, "CODECS")
		carried, other := carriedCodecs(declared)
		if other != "" && !slices.Contains(omitted, other) {
			omitted = append(omitted, other)
		}
		attributes = strings.Replace(attributes, declared, strings.Join(carried, ","), 1)
		v := variant{bandwidth.ReplaceAllStringFunc(attributes, addOverhead), PlaylistName(uri)}
		switch {
		case carried == nil:
		case slices.ContainsFunc(carried, carriedAudio.MatchString):
			selected = append(selected, v)
		case !slices.ContainsFunc(silent, func(o variant) bool { return o.uri == v.uri }):
			silent = append(silent, variant{audioGroup.ReplaceAllString(v.attributes, ""), v.uri})
		}
	}
	if selected == nil {
		return silent, omitted
	}
	return selected, omitted
}

// carriedCodecs returns those of a variant that MPEG-TS can carry, and one that it cannot. The video comes first, and
// then the audio group's own codec. Without those, the codecs that the group borrows from others are of no use.
func carriedCodecs(declared string) (carried []string, omitted string) {
	for c := range strings.SplitSeq(declared, ",") {
		switch {
		case carriedVideo.MatchString(c), carriedAudio.MatchString(c):
			carried = append(carried, mpegAudio.Replace(c))
		case slices.ContainsFunc(carried, carriedAudio.MatchString):
			omitted = c
		default:
			return carried, c
		}
	}
	return carried, omitted
}

// addOverhead raises a BANDWIDTH attribute by the packet headers, and by the stuffing after each frame.
func addOverhead(attribute string) string {
	const stuffingBitrate = 100_000
	rate, _ := strconv.ParseInt(strings.TrimPrefix(attribute, "BANDWIDTH="), 10, 64)
	return fmt.Sprint("BANDWIDTH=", rate*188/184+stuffingBitrate)
}

// multivariantPlaylist converts the tags that precede the variants, and appends those.
func multivariantPlaylist(head string, variants []variant) (b []byte) {
	isOmitted := map[string]bool{} // by URI; a track is listed first in the group of its own codec
	for line := range strings.Lines(head) {
		usesGroup := func(v variant) bool { return attribute(v.attributes, "AUDIO") == attribute(line, "GROUP-ID") }
		isUnused := strings.HasPrefix(line, "#EXT-X-MEDIA:TYPE=AUDIO") && !slices.ContainsFunc(variants, usesGroup)
		uri := attribute(line, "URI")
		if _, isKnown := isOmitted[uri]; !isKnown {
			isOmitted[uri] = isUnused
		}
		if strings.HasPrefix(line, "#EXT-X-VERSION:") {
			b = append(b, versionTag...)
		} else if !isUnused && !isOmitted[uri] {
			b = append(b, strings.Replace(line, uri, PlaylistName(uri), 1)...)
		}
	}
	for _, v := range variants {
		b = fmt.Appendf(b, "%s%s\n%s\n", variantTag, v.attributes, v.uri)
	}
	return b
}
