package vod

import (
	"context"
	"encoding/xml"
	"fmt"
	"slices"
	"strings"
	"time"

	"weir/splitter/internal/format/codec"
	"weir/splitter/internal/vod/asset"
	"weir/splitter/mp4"
)

// maxManifestSize bounds an MPD, which lists every segment of every variant.
const maxManifestSize = 16 << 20

// manifest returns the DASH MPD (ISO/IEC 23009-1). It lists the same segments as HLS, one track at a time. The audio
// comes from the first variant that has any.
func (l *Library) manifest(ctx context.Context, e *catalogEntry) (*generatedHTTPResponse, error) {
	all, maxAge, err := l.openVariants(ctx, e)
	if err != nil {
		return nil, err
	}
	var duration, longest time.Duration
	for _, v := range all {
		duration = max(duration, v.Duration()-v.LeadIn)
		longest = max(longest, v.MaxSegmentDuration())
	}
	var b strings.Builder
	fmt.Fprintf(&b, xml.Header+
		`<MPD xmlns="urn:mpeg:dash:schema:mpd:2011" profiles="urn:mpeg:dash:profile:isoff-live:2011" type="static"`+
		` mediaPresentationDuration="PT%.3fS" minBufferTime="PT%.3fS" maxSegmentDuration="PT%.3fS">`+"\n<Period>\n",
		duration.Seconds(), longest.Seconds(), longest.Seconds())
	for _, kind := range []string{"video", "audio"} {
		open := false
		for _, v := range all {
			for i, track := range v.Head.Tracks() {
				if (track.Width > 0) != (kind == "video") || open && kind == "audio" {
					continue
				}
				if !open {
					writeAdaptationSet(&b, kind, all)
				}
				open = true
				if writeRepresentation(&b, v, i, track); b.Len() > maxManifestSize {
					return nil, &unplayableError{"the DASH manifest would exceed 16 MiB; use HLS, or fewer variants"}
				}
			}
		}
		if open {
			b.WriteString("</AdaptationSet>\n")
		}
	}
	b.WriteString("</Period>\n</MPD>\n")
	res := playlistResponse("application/dash+xml", b.String())
	res.maxAge = maxAge
	return res, nil
}

// writeAdaptationSet writes the start tag of the AdaptationSet for "video" or "audio".
func writeAdaptationSet(b *strings.Builder, kind string, all []variant) {
	sap := ` startWithSAP="1"`
	if kind == "video" && slices.ContainsFunc(all, func(v variant) bool { return v.Dependent }) {
		sap = ""
	}
	fmt.Fprintf(b, `<AdaptationSet contentType="%s" mimeType="%s/mp4"%s>`+"\n", kind, kind, sap)
}

// writeRepresentation writes the Representation of one track. Audio and video share the video timeline, in
// milliseconds.
func writeRepresentation(b *strings.Builder, v variant, i int, track mp4.Track) {
	name := segmentName{variant: v.number, version: v.Version, track: i, number: -1}
	attrs := fmt.Sprintf(`width="%d" height="%d" frameRate="%d/1000"`, track.Width, track.Height,
		max(1, int(v.Rate*1000+0.5)))
	if track.Width == 0 {
		attrs = fmt.Sprintf(`audioSamplingRate="%d"`, sampleRate(v.Tracks()[i]))
	} else if d := codec.DisplayOf(track.Width, track.Height, track.Head); d.IsAnamorphic() {
		attrs += fmt.Sprintf(` sar="%s"`, d.SAR())
	}
	fmt.Fprintf(b, `<Representation id="%d-%d" bandwidth="%d" codecs="%s" %s>`+"\n", v.number, i,
		v.TrackBitrate(i), track.Codec, attrs)
	if track.Width > 0 && v.Video.Range() != "" {
		fmt.Fprintf(b, `<SupplementalProperty schemeIdUri="urn:mpeg:mpegB:cicp:TransferCharacteristics" value="%d"/>`+
			"\n", v.Video.Transfer)
	}
	fmt.Fprintf(b, `<SegmentTemplate timescale="1000" presentationTimeOffset="%d" startNumber="0"`+
		` initialization="%s" media="%s$Number$.m4s"><SegmentTimeline>`+"\n",
		milliseconds(v.Segments[0].Begins+v.LeadIn), name, name.prefix())
	for _, s := range v.Segments {
		at := milliseconds(s.Begins)
		fmt.Fprintf(b, "<S t=\"%d\" d=\"%d\"/>\n", at, milliseconds(s.Begins+s.Lasts)-at)
	}
	b.WriteString("</SegmentTimeline></SegmentTemplate>\n</Representation>\n")
}

// sampleRate returns the sample rate of an audio track. That is its timescale, unless the sample entry contradicts it.
// For HE-AAC, the entry may have half of the rate.
func sampleRate(t asset.Track) int {
	if t.Hertz == 0 || t.Rate == 2*t.Hertz {
		return t.Rate
	}
	return t.Hertz
}
