# The image of Trivet. `make image` builds it: rootfs.tar has the binary, CA certificates and the writable directories.
FROM scratch
ADD rootfs.tar /
USER 65532:65532
ENV TRIVET_DATA=/var/lib/trivet TRIVET_API=:7071 TRIVET_PEER=:7171 TRIVET_NO_RESTART_STATUS=78
VOLUME /var/lib/trivet
EXPOSE 7071 7171
# A member reads its data directory first, which may take minutes.
HEALTHCHECK --start-period=1h --interval=5s --timeout=5s CMD ["/usr/bin/trivet", "ready", "--container"]
ENTRYPOINT ["/usr/bin/trivet"]
CMD ["serve"]
