package flow

import "weir/proxy/proxytest"

// Descriptions of what origins have.
const (
	sdpHeader   = proxytest.SDPHead
	h264        = proxytest.SDPH264
	h261        = proxytest.SDPH261
	opus        = proxytest.SDPOpus
	metadata    = proxytest.SDPMetadata
	backChannel = proxytest.SDPBackchannel
	avSDP       = proxytest.SDPVideoAudio
	radioSDP    = proxytest.SDPAudioOnly
	h261SDP     = sdpHeader + h261 + opus
	silentSDP   = avSDP + metadata
)

var parseSDP = proxytest.ParseSDP
