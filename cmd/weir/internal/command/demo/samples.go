package demo

import (
	"bytes"
	"compress/gzip"
	"context"
	"embed"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"weir/cmd/weir/internal/command/edge"
	"weir/proxy"
	"weir/proxy/config/source"
	"weir/proxy/server/origintest"
)

// media is made by media/generate.sh.
//
//go:embed media/*.ts.gz media/radio.aac
var media embed.FS

// scenes names the clips of the sample cameras.
var scenes = []string{"harbor", "street", "summit", "weir", "weir-sub"}

// sampleCount is the number of sources: the scenes, the broken camera and the radio station.
var sampleCount = len(scenes) + 2

const (
	brokenPath  = "/cam/garage" // a camera that fails, because its source has no such stream
	stationPath = "/radio/one"
	ladderPath  = "/cam/ladder" // the main and the sub stream of one camera
)

// A server is an embedded origin of any kind, or an agent.
type server interface{ Run(context.Context) error }

// addSamples adds the sources that fill the pages: cameras, one of them broken, a ladder, and a radio station.
func (d *demo) addSamples(c *edge.Config, log *zap.Logger) error {
	add := func(path, url, name, group string) {
		s := source.Config{Always: true, Metadata: source.Metadata{Name: name, Group: group}}
		s.URL = url
		c.SetDefault("source", source.Entry(path, s.Target()))
	}
	for i, scene := range scenes {
		camera, err := origintest.New(origintest.Options{Addr: "127.0.0.1:0", Clip: readScene(scene), Log: log})
		if err != nil {
			return err
		}
		d.servers = append(d.servers, camera)
		add("/cam/"+scene, camera.URL()+"/live/video", strings.ToUpper(scene[:1])+scene[1:], "Cameras")
		if i == 0 {
			add(brokenPath, camera.URL()+brokenPath, "Garage", "Cameras")
		}
	}
	c.SetDefault("abr", ladderPath+"=/cam/weir,/cam/weir-sub")
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	d.servers = append(d.servers, radioStation{ln})
	add(stationPath, "http://"+ln.Addr().String()+"/one.aac", "Weir FM", "Radio")
	return nil
}

// isSample reports whether addSamples adds the stream at path. The summary is only about the two origins.
func isSample(path string) bool { return strings.HasPrefix(path, "/cam/") || path == stationPath }

// readScene returns the clip of a sample camera as MPEG-TS.
func readScene(name string) []byte {
	packed, _ := media.ReadFile("media/" + name + ".ts.gz") // none of these steps can fail for an embedded file
	r, _ := gzip.NewReader(bytes.NewReader(packed))
	clip, _ := io.ReadAll(r)
	return clip
}

// A radioStation is an Icecast server that loops a tune, with changing titles.
type radioStation struct{ listener net.Listener }

var titles = []string{"The Spillways – Upstream", "Mill Race – Low Latency", "Fish Ladder – One More Keyframe"}

// Run serves until ctx is done.
func (s radioStation) Run(ctx context.Context) error {
	srv := &http.Server{Handler: s, ReadHeaderTimeout: time.Minute}
	defer context.AfterFunc(ctx, func() { srv.Close() })()
	if err := srv.Serve(s.listener); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}

// ServeHTTP implements http.Handler.
func (radioStation) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	const tuneDuration, blockSize, titleSize, titleInterval = 8 * time.Second, 500, 64, 16 * time.Second
	tune, _ := media.ReadFile("media/radio.aac") // embedded
	twice, hasTitles := slices.Concat(tune, tune), r.Header.Get("Icy-Metadata") == "1"
	w.Header().Set("Content-Type", "audio/aac")
	w.Header().Set("Icy-Name", "Weir FM")
	if hasTitles {
		w.Header().Set("Icy-Metaint", fmt.Sprint(blockSize))
	}
	start := time.Now().Add(-2 * time.Second) // an initial burst, as Icecast sends
	for sent := 0; ; sent += blockSize {
		at := time.Duration(float64(tuneDuration) * float64(sent) / float64(len(tune)))
		if !proxy.Sleep(r.Context(), time.Until(start.Add(at))) {
			return
		}
		block := slices.Clone(twice[sent%len(tune):][:blockSize])
		if hasTitles {
			title := make([]byte, titleSize)
			copy(title, "StreamTitle='"+titles[int(at/titleInterval)%len(titles)]+"';")
			block = append(append(block, titleSize/16), title...)
		}
		if _, err := w.Write(block); err != nil || http.NewResponseController(w).Flush() != nil {
			return
		}
	}
}

// A sampleLogFilter drops the log entries about the broken camera, whose failure is intended.
type sampleLogFilter struct{ zapcore.Core }

func isAboutBrokenCamera(f zapcore.Field) bool {
	text, isStringer := f.Interface.(fmt.Stringer)
	return strings.Contains(f.String, brokenPath) || isStringer && strings.Contains(text.String(), brokenPath)
}

// With implements zapcore.Core.
func (l sampleLogFilter) With(fields []zapcore.Field) zapcore.Core {
	if slices.ContainsFunc(fields, isAboutBrokenCamera) {
		return zapcore.NewNopCore()
	}
	return sampleLogFilter{l.Core.With(fields)}
}

// Check implements zapcore.Core.
func (l sampleLogFilter) Check(e zapcore.Entry, checked *zapcore.CheckedEntry) *zapcore.CheckedEntry {
	if !l.Enabled(e.Level) {
		return checked
	}
	return checked.AddCore(e, l)
}

// Write implements zapcore.Core. It checks the entry again, because a sampling core decides in Check.
func (l sampleLogFilter) Write(e zapcore.Entry, fields []zapcore.Field) error {
	if !slices.ContainsFunc(fields, isAboutBrokenCamera) {
		l.Core.Check(e, nil).Write(fields...)
	}
	return nil
}
