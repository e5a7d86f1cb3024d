package stream

// This file describes the streams whose media Weir does not parse, by what their manifests or SDP declare.

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"weir/proxy/format/playlist"
	"weir/proxy/format/sdp"
)

// maxTracks limits Declaration.Tracks.
const maxTracks = 16

// A Declaration is what is known of a cached or relayed stream.
type Declaration struct {
	HLS, DASH string // the paths of its manifests
	IsVOD     bool
	Bitrate   int64 // the highest; 0 if none is declared
	Tracks    []Track

	isMultivariant bool // of HLS
}

// DeclarationOfSDP describes an RTSP stream.
func DeclarationOfSDP(session *sdp.Session) Declaration {
	s := Declaration{IsVOD: session.IsVOD(), Bitrate: int64(session.BitRate())}
	for _, m := range session.Media {
		if m.IsPlayable() {
			s.addTrack(Track{Type: m.Type, Codec: cmp.Or(codecs[strings.ToLower(m.Encoding)].name, m.Encoding)})
		}
	}
	return s
}

func (s *Declaration) addHLS(path string, h *playlist.HLS) {
	if h.Multivariant {
		s.HLS, s.isMultivariant = path, true
		s.setVariants(h.Variants)
		return
	}
	s.IsVOD = h.Stored
	if !s.isMultivariant {
		s.HLS = path
	}
}

func (s *Declaration) addMPD(path string, d *playlist.DASH) {
	s.setVariants(d.Representations)
	s.DASH, s.IsVOD, s.Bitrate = path, !d.Live, d.Bandwidth
}

// setVariants sets the tracks, with the largest video first.
func (s *Declaration) setVariants(variants []playlist.Variant) {
	s.Tracks, s.Bitrate = nil, 0
	for _, v := range variants {
		s.Bitrate = max(s.Bitrate, v.Bandwidth)
		for id := range strings.SplitSeq(strings.ToLower(v.Codecs), ",") {
			if t := trackOf(strings.TrimSpace(id), v.Resolution); t.Type != "" {
				s.addTrack(t)
			}
		}
	}
	slices.SortStableFunc(s.Tracks, func(a, b Track) int { return cmp.Compare(b.Height, a.Height) })
}

func (s *Declaration) addTrack(t Track) {
	if len(s.Tracks) < maxTracks && !slices.Contains(s.Tracks, t) {
		s.Tracks = append(s.Tracks, t)
	}
}

// trackOf describes one codec of a variant. The type is empty if nothing is declared.
func trackOf(id, resolution string) Track {
	fourCC, _, _ := strings.Cut(id, ".")
	c := cmp.Or(codecs[id], codecs[fourCC])
	switch {
	case c.kind != "":
	case id != "":
		c = codec{"application", fmt.Sprintf("%.32s", id)}
	case resolution != "":
		c.kind = "video"
	}
	t := Track{Type: c.kind, Codec: c.name}
	if t.Type == "video" {
		fmt.Sscanf(resolution, "%dx%d", &t.Width, &t.Height) //nolint:errcheck // 0 means unknown
	}
	return t
}

type codec struct{ kind, name string }

// codecs is keyed by RFC 6381 strings, their first elements, and the encoding names of SDP, in lower case.
var codecs = map[string]codec{
	"avc1": {"video", "H.264"}, "avc3": {"video", "H.264"}, "h264": {"video", "H.264"},
	"hvc1": {"video", "H.265"}, "hev1": {"video", "H.265"}, "h265": {"video", "H.265"},
	"av01": {"video", "AV1"}, "vp09": {"video", "VP9"}, "vp9": {"video", "VP9"},
	"mp4a": {"audio", "AAC"}, "mpeg4-generic": {"audio", "AAC"},
	"mp4a.40.34": {"audio", "MP3"}, "mp4a.69": {"audio", "MP3"}, "mp4a.6b": {"audio", "MP3"},
	"ac-3": {"audio", "AC-3"}, "ec-3": {"audio", "E-AC-3"}, "opus": {"audio", "Opus"}, "flac": {"audio", "FLAC"},
	"wvtt": {"text", "WebVTT"}, "stpp": {"text", "TTML"},
}
