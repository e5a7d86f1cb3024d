//go:build e2e

package browser

import (
	"bytes"
	"context"
	"image"
	"image/jpeg"
	"net"
	"testing"
	"time"

	"github.com/bluenviron/gortsplib/v4"
	"github.com/bluenviron/gortsplib/v4/pkg/base"
	"github.com/bluenviron/gortsplib/v4/pkg/description"
	"github.com/bluenviron/gortsplib/v4/pkg/format"

	"weir/cmd/weir/internal/harness"
	"weir/proxy"
	"weir/proxy/proxytest"
)

// A jpegCamera is the handler of an RTSP server with one Motion JPEG stream.
type jpegCamera struct{ stream *gortsplib.ServerStream }

func (c *jpegCamera) OnDescribe(
	*gortsplib.ServerHandlerOnDescribeCtx,
) (*base.Response, *gortsplib.ServerStream, error) {
	return c.OnSetup(nil)
}

func (c *jpegCamera) OnSetup(*gortsplib.ServerHandlerOnSetupCtx) (*base.Response, *gortsplib.ServerStream, error) {
	return &base.Response{StatusCode: base.StatusOK}, c.stream, nil
}

func (c *jpegCamera) OnPlay(*gortsplib.ServerHandlerOnPlayCtx) (*base.Response, error) {
	return &base.Response{StatusCode: base.StatusOK}, nil
}

// startJPEGCamera returns the URL of a camera that sends 320 × 240 pixels at 10 fps.
func startJPEGCamera(t *testing.T) string {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	proxytest.Must(t, err)
	codec := &format.MJPEG{}
	track := &description.Media{Type: description.MediaTypeVideo, Formats: []format.Format{codec}}
	server := &gortsplib.Server{RTSPAddress: "-", Listen: func(_, _ string) (net.Listener, error) { return ln, nil }}
	stream := &gortsplib.ServerStream{Server: server, Desc: &description.Session{Medias: []*description.Media{track}}}
	server.Handler = &jpegCamera{stream}
	proxytest.Must(t, server.Start())
	t.Cleanup(server.Close)
	proxytest.Must(t, stream.Initialize())
	t.Cleanup(stream.Close)

	var file bytes.Buffer
	proxytest.Must(t, jpeg.Encode(&file, image.NewRGBA(image.Rect(0, 0, 320, 240)), nil))
	encoder, err := codec.CreateEncoder()
	proxytest.Must(t, err)
	proxytest.Go(t, func(ctx context.Context) {
		for timestamp := uint32(0); proxy.Sleep(ctx, 100*time.Millisecond); timestamp += 9000 {
			packets, _ := encoder.Encode(file.Bytes()) // an error shows as a blank page
			for _, p := range packets {
				p.Timestamp = timestamp
				stream.WritePacketRTP(track, p) //nolint:errcheck // as above
			}
		}
	})
	return "rtsp://" + ln.Addr().String() + "/cam"
}

func TestPagePlaysMJPEG(t *testing.T) {
	proxytest.Need(t, chromium, chromium)
	t.Parallel()
	camera := startJPEGCamera(t)
	n := harness.StartNode(t, "-http", "127.0.0.1:0", "-splitter.udp", "", "-source", "/cam="+camera)
	page := openTab(t, "http://"+n.Front.HTTPAddr().String()+"/cam/")
	frames := map[string]bool{}
	proxytest.WaitFor(t, "three frames", func() bool {
		var url string
		page.eval(`(image => image?.naturalWidth === 320 && !image.hidden ? image.src : '')(document.images[0])`, &url)
		if url != "" {
			frames[url] = true
		}
		return len(frames) >= 3
	})
	page.waitUntil(`document.body.innerText.includes('Motion JPEG')`)
}
