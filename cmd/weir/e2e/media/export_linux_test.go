//go:build e2e

package media

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"go.uber.org/zap"

	"weir/cmd/weir/internal/command/edge"
	"weir/cmd/weir/internal/harness"
	"weir/proxy/proxytest"
)

// An exportingEdge exports what is published below /in/.
type exportingEdge struct {
	*edge.Node
	t    *testing.T
	dir  string
	stop func()
}

func startExportingEdge(t *testing.T, flags ...string) *exportingEdge {
	proxytest.Need(t, "ffmpeg", "ffmpeg")
	e, c := &exportingEdge{t: t, dir: t.TempDir()}, edge.NewConfig("weir")
	proxytest.Must(t, c.Parse(append([]string{
		"-rtsp=127.0.0.1:0", "-splitter.udp=127.0.0.1:0", "-http=127.0.0.1:0", "-admin=127.0.0.1:0",
		"-admission.shed-cpu=0", "-timeshift.dir", t.TempDir(), "-timeshift=/in/=1h", "-timeshift.export=/in/=" + e.dir,
	}, flags...)))
	var err error
	e.Node, err = edge.New(c, proxytest.Logger(t), zap.NewAtomicLevel())
	proxytest.Must(t, err)
	e.stop = proxytest.Background(t, func(ctx context.Context) error { return e.Run(ctx, nil) })
	return e
}

func (e *exportingEdge) encoder(name, args string) *exec.Cmd {
	url := "rtsp://" + e.Front.RTSPAddr().String() + "/in/" + name
	return exec.CommandContext(e.t.Context(), "ffmpeg", strings.Fields("-v error -re "+args+overRTSP+url)...)
}

// decode returns what ffmpeg makes of the only file of a stream.
func (e *exportingEdge) decode(name, args string) []byte {
	e.t.Helper()
	files, _ := filepath.Glob(filepath.Join(e.dir, "in-"+name+"-*"))
	if len(files) != 1 {
		e.t.Fatalf("%s has the files %v", name, files)
	}
	out, err := exec.Command("ffmpeg", strings.Fields("-v error -i "+files[0]+" "+args+" -")...).Output()
	proxytest.Must(e.t, err)
	return out
}

func (e *exportingEdge) get(path string) string {
	return string(bodyAt(e.t, "http://"+e.Admin.Addr().String()+"/api/v1/"+path))
}

func TestStopExportsRawAudio(t *testing.T) {
	t.Parallel()
	e := startExportingEdge(t, "-publish=/in/")
	codecs := map[string]string{"g722": "g722 -ar 16000", "g726": "g726le -ar 8000", "pcm": "pcm_s16be"}
	var encoders []*exec.Cmd
	for name, audio := range codecs {
		encoders = append(encoders, e.encoder(name, toneFilm+"-t 10 -tune zerolatency -c:a "+audio))
		proxytest.Must(t, encoders[len(encoders)-1].Start())
	}
	for _, encoder := range encoders {
		proxytest.Must(t, encoder.Wait())
	}
	if alerts := e.get("alerts"); strings.Contains(alerts, "export") {
		t.Errorf("the alerts are %s", alerts)
	}
	e.stop()
	for name := range codecs {
		t.Run(name, func(t *testing.T) { checkTone(t, e.decode(name, "-ac 1 -ar 48000 -f s16le")) })
	}
}

func TestTrackThatAnExportLacksIsAnAlert(t *testing.T) {
	t.Parallel()
	e := startExportingEdge(t, "-publish=/in/", "-splitter.audio-conversions=0")
	for want, codecs := range map[string]string{
		"video track (VP8)":  "-c:v libvpx -deadline realtime -c:a aac",
		"video track (JPEG)": "-c:v mjpeg -huffman 0 -pix_fmt yuvj420p -c:a aac",
		"audio track (G722)": "-c:v libx264 -tune zerolatency -c:a g722 -ar 16000",
	} {
		name := strings.Fields(codecs)[1]
		proxytest.Start(t, e.encoder(name, "-f lavfi -i color=s=32x32 -f lavfi -i sine "+codecs))
		proxytest.WaitFor(t, "an alert on the "+want, func() bool { return strings.Contains(e.get("alerts"), want) })
	}
}

// The slate is black, and the broadcast is white.
func TestExportOmitsTheFallback(t *testing.T) {
	t.Parallel()
	const film = "-f lavfi -i color=%s:s=32x32:d=6 -c:v libx264 -tune zerolatency -g 25 "
	proxytest.Need(t, "ffmpeg", "ffmpeg")
	dir := t.TempDir()
	harness.RunFFmpeg(t, dir, strings.Fields(fmt.Sprintf(film, "black")+"slate.mp4")...)
	e := startExportingEdge(t, "-vod=/slate="+dir+"/slate.mp4", "-publish=/in/#fallback=/slate")
	url := "http://" + e.Front.HTTPAddr().String() + "/in/show.flv"
	watch := func() { harness.RunFFmpeg(t, dir, "-i", url, "-t", "7", "-f", "null", "-") }
	watch()
	proxytest.Must(t, e.encoder("show", fmt.Sprintf(film, "white")).Run())
	watch()
	e.stop()
	var white, black int
	for _, luma := range e.decode("show", "-s 1x1 -pix_fmt gray -fps_mode passthrough -f rawvideo") {
		if luma > 128 {
			white++
		} else {
			black++
		}
	}
	if black > 0 || white < 125 {
		t.Errorf("the file has %d of 150 frames of the broadcast, and %d of the slate", white, black)
	}
}
