//go:build e2e

package bench

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"net/textproto"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"time"

	"weir/cmd/weir/internal/harness"
)

// livePlayers has the viewers of BenchmarkLive, by protocol.
var livePlayers = map[string]func(c *liveClient, url string) error{
	"rtmp": (*liveClient).playRTMP, "flv": (*liveClient).playFLV, "ts": (*liveClient).playTS,
	"srt": (*liveClient).playSRT, "rtsp": (*liveClient).playRTSP, "hls": (*liveClient).playHLS,
	"hls-ts": (*liveClient).playHLS, "ll-hls": (*liveClient).playLowLatency,
}

// get returns the body of an unending HTTP response.
func (c *liveClient) get(url string) (*fieldReader, error) {
	req, err := http.NewRequest(http.MethodGet, url, nil) //nolint:noctx // dial closes the connection
	if err != nil {
		return nil, err
	}
	conn, err := c.dial(req.Host)
	if err != nil {
		return nil, err
	}
	req.Write(conn)                                                 //nolint:errcheck // the read reports it
	res, err := http.ReadResponse(newFieldReader(conn).Reader, req) //nolint:bodyclose // as above
	if err != nil {
		return nil, err
	}
	if res.StatusCode != http.StatusOK {
		return nil, errors.New(res.Status)
	}
	return newFieldReader(res.Body), nil
}

func (c *liveClient) playTS(url string) error {
	r, err := c.get(url)
	if err != nil {
		return err
	}
	return c.readTS(r)
}

// playSRT uses libsrt's receiver.
func (c *liveClient) playSRT(url string) error {
	cmd := exec.CommandContext(c.load.ctx, "srt-live-transmit", "-q", "-a", "no", url, "file://con")
	out, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	err = c.readTS(newFieldReader(out))
	cmd.Process.Kill() //nolint:errcheck // it may have exited
	cmd.Wait()         //nolint:errcheck // it was killed
	return err
}

// readTS counts video PES packets, and fails if the continuity counter shows a loss.
func (c *liveClient) readTS(r *fieldReader) error {
	const hasAdaptation, hasPayload = 0x20, 0x10
	var id frameID
	video, counter := -1, byte(0)
	for p := r.take(188); r.err == nil; p = r.take(188) {
		pid, isStart, payload := int(p[1]&31)<<8|int(p[2]), p[1]&0x40 != 0, p[4:]
		if p[3]&hasPayload == 0 {
			continue
		}
		if p[3]&hasAdaptation != 0 {
			payload = p[5+p[4]:]
		}
		if pid == video && (p[3]-counter)&15 != 1 {
			return errors.New("TS packets are missing")
		}
		if isStart && bytes.HasPrefix(payload, []byte{0, 0, 1, 0xe0}) {
			video = pid
			c.frames.Add(1)
		}
		if pid == video {
			id, counter = id.with(payload), p[3]
			c.arrived(id)
		}
	}
	return r.err
}

var sdpControl = regexp.MustCompile(`(?s)\nm=.*?a=control:(\S+)`)

// playRTSP plays all tracks over TCP; the first is the video. It sends no keep-alives, and so suits runs of under a
// minute.
func (c *liveClient) playRTSP(url string) error {
	addr, _, _ := strings.Cut(strings.TrimPrefix(url, "rtsp://"), "/")
	conn, err := c.dial(addr)
	if err != nil {
		return err
	}
	r, session := newFieldReader(conn), ""
	request := func(method, url, header string) (body string) {
		fmt.Fprintf(conn, "%s %s RTSP/1.0\r\nCSeq: 1\r\n%s%s\r\n", method, url, session, header)
		text := textproto.NewReader(r.Reader)
		status, _ := text.ReadLine() // ReadMIMEHeader fails too
		h, err := text.ReadMIMEHeader()
		if err != nil || !strings.Contains(status, " 200 ") {
			r.err = errors.Join(r.err, err, fmt.Errorf("%s: %q", method, status))
		}
		if id, _, _ := strings.Cut(h.Get("Session"), ";"); id != "" {
			session = "Session: " + id + "\r\n"
		}
		size, _ := strconv.Atoi(h.Get("Content-Length")) // 0 without a body
		return string(r.take(size))
	}
	for i, track := range sdpControl.FindAllStringSubmatch(request("DESCRIBE", url, ""), -1) {
		request("SETUP", url+"/"+track[1], fmt.Sprintf("Transport: RTP/AVP/TCP;interleaved=%d-%d\r\n", 2*i, 2*i+1))
	}
	request("PLAY", url, "")
	for id := frameID(0); r.err == nil; {
		const headerSize = 14 // RTP and FU-A
		h := r.take(4)
		isVideo := h[1] == 0
		p := r.take(int(h[2])<<8 | int(h[3]))
		if !isVideo || len(p) <= headerSize {
			continue
		}
		id = id.with(p[headerSize:])
		if hasMarker := p[1]&0x80 != 0; hasMarker {
			c.frames.Add(1)
			c.arrived(id)
		}
	}
	return r.err
}

var (
	hlsVariant = regexp.MustCompile(`#EXT-X-STREAM-INF.*\n(\S+)`)
	hlsSegment = regexp.MustCompile(`#EXTINF:([\d.]+).*\n(?:#.*\n)*(\S+)`)
)

// playHLS reloads the media playlist once per GOP, and gets each new segment once. It counts frames by EXTINF.
func (c *liveClient) playHLS(url string) error {
	client, base := &http.Client{Transport: &http.Transport{}}, url[:strings.LastIndex(url, "/")+1]
	defer client.CloseIdleConnections()
	var seen map[string]bool
	for due := time.Now(); harness.SleepUntil(c.load.ctx, due); {
		var playlist strings.Builder
		if err := c.fetch(client, url, &playlist); err != nil {
			return err
		}
		if variant := hlsVariant.FindStringSubmatch(playlist.String()); variant != nil {
			url = base + variant[1]
			continue
		}
		segments, listed := hlsSegment.FindAllStringSubmatch(playlist.String(), -1), map[string]bool{}
		for i, s := range segments {
			listed[s[2]] = true
			isBeforeStart := seen == nil && i < len(segments)-1
			if isBeforeStart || seen[s[2]] {
				continue
			}
			if err := c.fetch(client, base+s[2], io.Discard); err != nil {
				return err
			}
			seconds, _ := strconv.ParseFloat(s[1], 64) // too few frames fail the round
			c.frames.Add(int64(math.Round(seconds * liveFPS)))
		}
		seen, due = listed, due.Add(liveGOP)
	}
	return c.load.ctx.Err()
}

func (c *liveClient) fetch(client *http.Client, url string, w io.Writer) error {
	req, err := http.NewRequestWithContext(c.load.ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	res, err := client.Do(req)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusOK {
		return fmt.Errorf("GET %s: %s", url, res.Status)
	}
	_, err = io.Copy(w, res.Body)
	return err
}
