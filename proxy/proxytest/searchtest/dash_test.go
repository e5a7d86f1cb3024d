package searchtest

import (
	"encoding/xml"
	"fmt"
	"html"
	"strconv"
	"strings"
	"time"
)

// This file writes and reads the MPD of TestEdgeDoesNoHarm.

const (
	staticMPD  = `type="static" mediaPresentationDuration="PT80S"`
	dynamicMPD = `type="dynamic" availabilityStartTime="%s" minimumUpdatePeriod="PT2S" timeShiftBufferDepth="PT16S"`
	mpdFormat  = `<?xml version="1.0"?>
<MPD xmlns="urn:mpeg:dash:schema:mpd:2011" %s>
<ProgramInformation><Source>%s</Source></ProgramInformation>
<Period id="0" start="PT0S"><AdaptationSet mimeType="video/mp4">
<SegmentTemplate timescale="1" media="%s" startNumber="%d">
<SegmentTimeline><S t="%d" d="2" r="%d"/></SegmentTimeline>
</SegmentTemplate>
<Representation id="low" bandwidth="80000"/><Representation id="high" bandwidth="80001"/>
</AdaptationSet></Period></MPD>
`
)

func (s *site) mpd(origin int, query string) string {
	first, last, kind := 0, s.newestAt(origin), staticMPD
	if s.IsLive {
		start := s.began.Add(-time.Duration(s.newest(0)+1) * segmentDuration)
		first, kind = last-window+1, fmt.Sprintf(dynamicMPD, start.UTC().Format(time.RFC3339Nano))
	}
	media := strings.NewReplacer("{r}", "$RepresentationID$", "{n}", "$Number$").Replace(s.Segment)
	media = html.EscapeString(strings.TrimSuffix(media+"?"+query, "?"))
	return fmt.Sprintf(mpdFormat, kind, s.encoderOf(origin), media, first, 2*first, last-first)
}

// mpdListing returns the segments of the Representation that the viewer plays.
func (f *fetch) mpdListing() (l listing) {
	var mpd struct {
		Source   string `xml:"ProgramInformation>Source"`
		Template struct {
			Media string `xml:"media,attr"`
			First int    `xml:"startNumber,attr"`
			S     struct {
				Repeats int `xml:"r,attr"`
			} `xml:"SegmentTimeline>S"`
		} `xml:"Period>AdaptationSet>SegmentTemplate"`
	}
	if xml.Unmarshal([]byte(f.body), &mpd) != nil {
		return l
	}
	t := mpd.Template
	media := strings.Replace(t.Media, "$RepresentationID$", f.rendition, 1)
	for n := t.First; n <= t.First+t.S.Repeats; n++ {
		u := resolve(f.req.URL, strings.Replace(media, "$Number$", strconv.Itoa(n), 1))
		l.segments = append(l.segments, listedSegment{url: u, sequence: n, encoder: mpd.Source})
	}
	return l
}
