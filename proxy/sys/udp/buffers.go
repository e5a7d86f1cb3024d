package udp

import (
	"fmt"
	"net"

	"go.uber.org/zap"
)

// BufferSize is the size in bytes that Weir requests for the send and receive buffers of media sockets. The deb and
// rpm packages raise net.core.wmem_max and net.core.rmem_max to it.
const BufferSize = 4 << 20

// WarnIfBuffersCapped logs one warning if the kernel grants smaller socket buffers than BufferSize.
func WarnIfBuffersCapped(log *zap.Logger) { warnIfCapped(log, BufferSize) }

func warnIfCapped(log *zap.Logger, want int) {
	c, err := net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		return
	}
	defer c.Close()
	c.SetWriteBuffer(want) //nolint:errcheck // the result is read back
	SetReceiveBuffer(c, want)
	if send, receive, ok := bufferSizes(c); ok && min(send, receive) < want {
		log.Warn("the kernel caps UDP socket buffers, so bursts of UDP media may be delayed or lost",
			zap.Int("send_bytes", send), zap.Int("receive_bytes", receive),
			zap.String("remedy", fmt.Sprintf("sysctl -w net.core.wmem_max=%d net.core.rmem_max=%[1]d", want)))
	}
}
