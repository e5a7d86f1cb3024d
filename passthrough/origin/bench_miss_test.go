package origin

import (
	"fmt"
	"net/http"
	"testing"

	"weir/passthrough/internal/httpclient"
)

// BenchmarkMiss measures origin selection for a file and for a segment, without the network. The cost should be the
// same for a thousand origins as for ten.
func BenchmarkMiss(b *testing.B) {
	for what, path := range map[string]string{"file": "/movies/one.mp4", "segment": "/live/cam/seg7.ts"} {
		for _, n := range []int{10, 1000} {
			b.Run(fmt.Sprintf("%s/origins=%d", what, n), func(b *testing.B) { missAmong(b, n, path) })
		}
	}
}

func missAmong(b *testing.B, n int, path string) {
	args := []string{"-origin.health-interval=0"}
	for i := range n {
		args = append(args, fmt.Sprintf("-origin=http://10.0.%d.%d", i/250, i%250+1))
	}
	bal := balancer(b, args...)
	for _, o := range bal.table.all() {
		o.http = instantTransport{o.http}
	}
	req, err := http.NewRequestWithContext(b.Context(), http.MethodGet, path, nil)
	if err != nil {
		b.Fatal(err)
	}
	b.ReportAllocs()
	for b.Loop() {
		res, err := bal.RoundTrip(req)
		if err != nil {
			b.Fatal(err)
		}
		res.Body.Close()
	}
}

// An instantTransport is an HTTP transport that responds without any I/O.
type instantTransport struct{ httpclient.Transport }

func (instantTransport) RoundTrip(*http.Request) (*http.Response, error) {
	return &http.Response{StatusCode: 200, Header: http.Header{}, Body: http.NoBody}, nil
}
