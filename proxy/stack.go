package proxy

// GrowStack grows the stack of a new goroutine to what an HTTP request needs. The runtime would otherwise do that in
// several steps, each of which adjusts every frame: 6% of the CPU of a small hit over HTTP/2.
//
//go:noinline
func GrowStack() {
	var frame [5 << 10]byte
	useFrame(&frame)
}

//go:noinline
func useFrame(*[5 << 10]byte) {}
