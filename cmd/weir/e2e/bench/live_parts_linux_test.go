//go:build e2e

package bench

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"regexp"
	"strconv"
	"strings"
)

var (
	hlsAudio      = regexp.MustCompile(`#EXT-X-MEDIA:TYPE=AUDIO.*URI="([^"]+)"`)
	hlsPartURI    = regexp.MustCompile(`URI="([^"]+)"`)
	hlsPartLength = regexp.MustCompile(`DURATION=([\d.]+)`)
)

// playLowLatency is a model of hls.js. It follows the first variant, and its audio if that is separate.
func (c *liveClient) playLowLatency(address string) error {
	jar, _ := cookiejar.New(nil) // never fails
	client := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 6}, Jar: jar}
	defer client.CloseIdleConnections()
	base, err := url.Parse(address)
	if err != nil {
		return err
	}
	var index strings.Builder
	if err := c.fetch(client, address, &index); err != nil {
		return err
	}
	variant := hlsVariant.FindStringSubmatch(index.String())
	if variant == nil {
		return errors.New("the playlist has no variant")
	}
	if audio := hlsAudio.FindStringSubmatch(index.String()); audio != nil {
		follower := &partFollower{client: client, base: base, playlist: audio[1]}
		c.load.start(address, func(c *liveClient, _ string) error { return follower.follow(c) }, &liveClient{})
	}
	return (&partFollower{client: client, base: base, playlist: variant[1]}).follow(c)
}

// A partFollower makes blocking reloads of a media playlist, and gets each new part once.
type partFollower struct {
	client   *http.Client
	base     *url.URL
	playlist string // its URI

	segment, part int // of the next part; both are 0 before the first reload
}

// follow counts the frames of c by the durations of the parts.
func (f *partFollower) follow(c *liveClient) error {
	for directives := ""; ; {
		var text strings.Builder
		if err := f.get(c, f.playlist, directives, &text); err != nil {
			return err
		}
		for _, line := range f.newParts(text.String()) {
			uri, duration := hlsPartURI.FindStringSubmatch(line), hlsPartLength.FindStringSubmatch(line)
			if uri == nil || duration == nil {
				return fmt.Errorf("invalid part %q", line)
			}
			if err := f.get(c, uri[1], "", io.Discard); err != nil {
				return err
			}
			seconds, _ := strconv.ParseFloat(duration[1], 64) // too few frames fail the round
			c.frames.Add(int64(math.Round(seconds * liveFPS)))
		}
		directives = fmt.Sprintf("_HLS_msn=%d&_HLS_part=%d", f.segment, f.part)
		if strings.Contains(text.String(), "CAN-SKIP-UNTIL") {
			directives += "&_HLS_skip=YES"
		}
	}
}

// newParts returns the lines of the parts that the last playlist lacked. The first playlist has none.
func (f *partFollower) newParts(playlist string) (lines []string) {
	segment, part, isFirst := 0, 0, f.segment+f.part == 0
	for line := range strings.SplitSeq(playlist, "\n") {
		switch tag, value, _ := strings.Cut(line, ":"); tag {
		case "#EXT-X-MEDIA-SEQUENCE", "#EXT-X-SKIP":
			n, _ := strconv.Atoi(strings.TrimPrefix(value, "SKIPPED-SEGMENTS=")) // a wrong number fails the reload
			segment += n
		case "#EXTINF":
			segment, part = segment+1, 0
		case "#EXT-X-PART":
			if !isFirst && cmp.Or(segment-f.segment, part-f.part) >= 0 {
				lines = append(lines, line)
			}
			part++
		}
	}
	f.segment, f.part = segment, part
	return lines
}

func (f *partFollower) get(c *liveClient, uri, query string, w io.Writer) error {
	u, err := f.base.Parse(uri)
	if err != nil {
		return err
	}
	u.RawQuery = strings.Trim(u.RawQuery+"&"+query, "&")
	return c.fetch(f.client, u.String(), w)
}
