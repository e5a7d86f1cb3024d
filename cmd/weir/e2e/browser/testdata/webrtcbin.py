"""Plays the WHEP endpoint in its argument with GStreamer's webrtcbin, and prints a line for each video frame."""
import sys
import threading
import urllib.request

import gi

for name in ("Gst", "GstSdp", "GstWebRTC"):
    gi.require_version(name, "1.0")
from gi.repository import Gst, GstSdp, GstWebRTC

Gst.init(None)
pipeline = Gst.parse_launch(
    "webrtcbin name=peer bundle-policy=max-bundle "
    "rtph264depay name=depay ! video/x-h264,alignment=au ! fakesink name=sink signal-handoffs=true async=false")
peer, depay, sink = map(pipeline.get_by_name, ("peer", "depay", "sink"))
peer.connect("pad-added", lambda _, pad: pad.link(depay.get_static_pad("sink")))
sink.connect("handoff", lambda *_: print("frame", flush=True))
ice = peer.get_property("ice-agent")
ice.emit("add-local-ip-address", "127.0.0.1")
# These are the usual caps, which name no packetization mode.
peer.emit("add-transceiver", GstWebRTC.WebRTCRTPTransceiverDirection.RECVONLY,
          Gst.Caps.from_string("application/x-rtp,media=video,encoding-name=H264,payload=96,clock-rate=90000"))
pipeline.set_state(Gst.State.PLAYING)


def call(signal, argument):
    promise = Gst.Promise.new()
    peer.emit(signal, argument, promise)
    promise.wait()
    return promise


created = call("create-offer", None)
reply = created.get_reply()  # owns the offer
offer = reply.get_value("offer")
request = urllib.request.Request(sys.argv[1], offer.sdp.as_text().encode(), {"Content-Type": "application/sdp"})
call("set-local-description", offer)
_, answer = GstSdp.SDPMessage.new_from_text(urllib.request.urlopen(request).read().decode())
call("set-remote-description", GstWebRTC.WebRTCSessionDescription.new(GstWebRTC.WebRTCSDPType.ANSWER, answer))
threading.Event().wait()
