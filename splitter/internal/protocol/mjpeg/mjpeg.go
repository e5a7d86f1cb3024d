// Package mjpeg serves the video of Motion JPEG cameras as multipart/x-mixed-replace, which browsers show in an <img>.
// It transcodes nothing: the feed must have an RTP/JPEG track.
package mjpeg

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"weir/proxy"
	"weir/splitter/internal/live"
	"weir/splitter/internal/media/rtpjpeg"
	"weir/splitter/internal/output/remux"
	"weir/splitter/internal/web"
)

// Config configures the output.
type Config struct {
	Router *web.Router
	Lag    time.Duration // how long a viewer may take to accept a frame
}

type server struct{ Config }

// Register adds the route of the output.
func Register(cfg Config) {
	cfg.Router.Handle(web.Route{
		Kind: proxy.RouteContinuous, Suffix: "/live.mjpeg", Serve: cfg.Router.WithFeed(server{cfg}.serve),
	})
}

const boundary = "weir-frame"

func (s server) serve(w http.ResponseWriter, r *http.Request, f *live.Feed) {
	web.ServeContinuous(s.Router, w, r, remux.JPEG.Of(f),
		func(meter *live.ViewerTrafficMeter, packager *rtpjpeg.Packager, first *rtpjpeg.Frame) error {
			web.SetContinuousHeaders(w.Header(), "multipart/x-mixed-replace; boundary="+boundary)
			w.Header().Set("Transfer-Encoding", "identity") // simple clients look for the boundary in the raw bytes
			if r.Method == http.MethodHead {
				return nil
			}
			v := viewer{w: w, rc: http.NewResponseController(w), lag: s.Lag, meter: meter}
			return v.stream(r.Context(), packager, first)
		})
}

// A viewer is one multipart response.
type viewer struct {
	w     http.ResponseWriter
	rc    *http.ResponseController
	lag   time.Duration
	meter *live.ViewerTrafficMeter
}

// stream writes the newest frame until the feed ends, the viewer leaves, or a write times out.
func (v *viewer) stream(ctx context.Context, packager *rtpjpeg.Packager, frame *rtpjpeg.Frame) error {
	// The boundary is sent with the frame before it, because some clients show a frame only when it has ended.
	for opening := "--" + boundary; ; opening = "" {
		header := fmt.Appendf(nil, "%s\r\nContent-Type: image/jpeg\r\nContent-Length: %d\r\n\r\n",
			opening, len(frame.JPEG))
		if err := v.write(header, frame.JPEG, []byte("\r\n--"+boundary)); err != nil {
			return err
		}
		next := packager.Next(ctx, frame)
		if err := ctx.Err(); err != nil {
			return err
		}
		if next == nil {
			return v.write([]byte("--\r\n"))
		}
		if next.Number > frame.Number+1 {
			v.meter.Jumped()
		}
		frame = next
	}
}

func (v *viewer) write(pieces ...[]byte) error {
	v.rc.SetWriteDeadline(time.Now().Add(v.lag)) //nolint:errcheck // unsupported for in-process requests
	defer v.rc.SetWriteDeadline(time.Time{})     //nolint:errcheck // HTTP/2 would reset the stream during a pause
	for _, b := range pieces {
		n, err := v.w.Write(b)
		if v.meter.Sent(n); err != nil {
			return err
		}
	}
	return v.rc.Flush()
}
