//go:build e2e && linux

package browser

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"weir/cmd/weir/internal/harness"
	"weir/proxy"
	"weir/proxy/proxytest"
)

// A liveOrigin is an HTTP server with a packager. Its segments last a second, and none expires during a test.
type liveOrigin struct {
	addr, manifest string
	broadcast      func(t *testing.T, number int) *broadcast
}

const (
	ffmpegHLS  = "-f hls -hls_time 1 -hls_list_size 300 "
	ffmpegDASH = "-f dash -seg_duration 1 -window_size 300 "
)

var liveOrigins = map[string]func(*testing.T) liveOrigin{
	"ffmpeg-hls":  func(t *testing.T) liveOrigin { return ffmpegOrigin(t, ffmpegHLS, "/live/show.m3u8") },
	"ffmpeg-dash": func(t *testing.T) liveOrigin { return ffmpegOrigin(t, ffmpegDASH, "/live/show.mpd") },
	"shaka-hls":   func(t *testing.T) liveOrigin { return shakaOrigin(t, "/live/show.m3u8") },
	"shaka-dash":  func(t *testing.T) liveOrigin { return shakaOrigin(t, "/live/show.mpd") },
	"nginx-rtmp":  nginxRTMPOrigin,
	"seaweedfs":   bucketOrigin,
	"weir-hls":    func(t *testing.T) liveOrigin { return weirOrigin(t, "/live/show/index.m3u8") },
	"weir-dash":   func(t *testing.T) liveOrigin { return weirOrigin(t, "/live/show/manifest.mpd") },
}

const gopFrames = frameRate

// A broadcast is one run of an encoder.
type broadcast struct {
	encoder  *proxytest.Process
	packager *proxytest.Process // may be the encoder
}

// encoderArguments returns ffmpeg's inputs and codecs for a broadcast. inputOptions precede each input.
func encoderArguments(inputOptions string, number int) string {
	source := fmt.Sprintf("nullsrc=s=%dx%d:r=%d,geq='16+219*mod(floor((%d+N)/2^floor(X/%d)),2)':128:128",
		frameWidth, frameHeight, frameRate, newFrameID(number, 0), barWidth)
	return fmt.Sprintf("%s -f lavfi -i %s %[1]s -f lavfi -i anullsrc=r=48000:cl=mono "+
		"-c:v libx264 -threads 1 -preset ultrafast -tune zerolatency -qp 20 -g %[3]d -c:a aac", inputOptions, source,
		gopFrames)
}

// encodeTo returns a liveOrigin.broadcast for ffmpeg's output options.
func encodeTo(output string) func(*testing.T, int) *broadcast {
	return func(t *testing.T, number int) *broadcast {
		args := "-v error -y -progress - " + encoderArguments("-re", number) + " " + output
		p := proxytest.Start(t, exec.Command("ffmpeg", strings.Fields(args)...))
		return &broadcast{p, p}
	}
}

var lastProgress = regexp.MustCompile(`(?s).*frame=(\d+)\n`)

// position returns the number of encoded frames.
func (b *broadcast) position() (frames int) {
	if m := lastProgress.FindStringSubmatch(b.encoder.Output()); m != nil {
		frames, _ = strconv.Atoi(m[1])
	}
	return frames
}

func (b *broadcast) end(crashes bool) {
	if crashes {
		b.packager.Kill()
		return
	}
	b.packager.Signal(os.Interrupt)
	b.packager.Wait() //nolint:errcheck // it reports the signal
}

// startNginx serves a new directory that has the folder live. more begins its configuration.
func startNginx(t *testing.T, more string) (addr, root string) {
	addr, root = proxytest.ClosedAddr(t), t.TempDir()
	proxytest.Must(t, os.Mkdir(filepath.Join(root, "live"), 0o755))
	config := proxytest.File(t, "nginx.conf", fmt.Appendf(nil, `%s
daemon off; master_process off; pid nginx.pid; events {}
http {
	access_log off;
	types { application/vnd.apple.mpegurl m3u8; application/dash+xml mpd; video/mp2t ts; video/mp4 mp4 m4s; }
	server { listen %s; root .; add_header Access-Control-Allow-Origin * always; }
}`, more, addr))
	cmd := exec.Command(harness.FindProgram(t, "nginx", "nginx"), "-e", "stderr", "-p", root, "-c", config)
	cmd.Dir = root
	proxytest.Start(t, cmd)
	proxytest.WaitFor(t, "nginx listens", func() bool { return harness.Connect(addr) == nil })
	return addr, root
}

func ffmpegOrigin(t *testing.T, options, manifest string) liveOrigin {
	addr, root := startNginx(t, "")
	return liveOrigin{addr: addr, manifest: manifest, broadcast: encodeTo(options + root + manifest)}
}

func nginxRTMPOrigin(t *testing.T) liveOrigin {
	const module = "/usr/lib/nginx/modules/ngx_rtmp_module.so"
	if _, err := os.Stat(module); err != nil {
		proxytest.Missing(t, "nginx-rtmp", "nginx libnginx-mod-rtmp")
	}
	ingest := proxytest.ClosedAddr(t)
	addr, _ := startNginx(t, fmt.Sprintf(`load_module %s;
rtmp { access_log off; server { listen %s;
	application live { live on; hls on; hls_path live; hls_fragment 1s; hls_playlist_length 300s; }
} }`, module, ingest))
	return liveOrigin{
		addr: addr, manifest: "/live/show.m3u8", broadcast: encodeTo("-f flv rtmp://" + ingest + "/live/show"),
	}
}

func shakaOrigin(t *testing.T, manifest string) liveOrigin {
	program := harness.RepoPath("build/shaka-packager")
	if _, err := os.Stat(program); err != nil {
		proxytest.Missing(t, "build/shaka-packager, which is a target of make", "")
	}
	addr, root := startNginx(t, "")
	return liveOrigin{addr: addr, manifest: manifest, broadcast: func(t *testing.T, number int) *broadcast {
		input := "udp://" + harness.FreeUDPAddr(t)
		args := strings.Fields("--quiet --io_cache_size 262144 --segment_duration 1 --minimum_update_period 1 " +
			"--suggested_presentation_delay 3 --mpd_output show.mpd " +
			"--hls_playlist_type LIVE --hls_master_playlist_output show.m3u8")
		for _, track := range []string{"video", "audio"} {
			args = append(args, fmt.Sprintf("in=%s,input_format=ts,stream=%s,init_segment=%[2]s/init.mp4,"+
				"segment_template=%[2]s/$Number$.m4s,playlist_name=%[2]s.m3u8", input, track))
		}
		cmd := exec.Command(program, args...)
		cmd.Dir = filepath.Join(root, "live")
		b := encodeTo("-flush_packets 1 -f mpegts "+input+"?pkt_size=1316")(t, number)
		b.packager = proxytest.Start(t, cmd)
		return b
	}}
}

func bucketOrigin(t *testing.T) liveOrigin {
	addr := proxytest.ClosedAddr(t)
	bucket := harness.StartBucket(t, addr)
	bucket.Put("ready", harness.ClipPath())
	bucket.AllowAnonymous()
	return liveOrigin{addr: addr, manifest: "/films/show.m3u8", broadcast: func(t *testing.T, number int) *broadcast {
		dir := t.TempDir() + "/"
		proxytest.Go(t, func(ctx context.Context) { uploadHLS(ctx, t, dir, bucket) })
		return encodeTo(ffmpegHLS+dir+"show.m3u8")(t, number)
	}}
}

// uploadHLS copies each version of show.m3u8 to a bucket, after its new segments.
func uploadHLS(ctx context.Context, t *testing.T, dir string, to *harness.Bucket) {
	var uploaded []byte
	for proxy.Sleep(ctx, 200*time.Millisecond) {
		current, _ := os.ReadFile(dir + "show.m3u8") // it is missing at first
		if bytes.Equal(current, uploaded) {
			continue
		}
		for line := range bytes.FieldsSeq(current) {
			if line[0] != '#' && !bytes.Contains(uploaded, line) {
				to.Put(string(line), dir+string(line))
			}
		}
		to.Put("show.m3u8", proxytest.File(t, "show.m3u8", current))
		uploaded = current
	}
}

func weirOrigin(t *testing.T, manifest string) liveOrigin {
	ingest := proxytest.ClosedAddr(t)
	n := harness.StartNode(t, "-http=127.0.0.1:0", "-rtmp", ingest, "-publish=/live/",
		"-splitter.reconnect-timeout=2s", "-splitter.hls-window=5m")
	return liveOrigin{
		addr: n.Front.HTTPAddr().String(), manifest: manifest,
		broadcast: encodeTo("-f flv rtmp://" + ingest + "/live/show"),
	}
}
