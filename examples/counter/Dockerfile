FROM busybox:1.37
COPY --chmod=755 counter /bin/counter
COPY --chmod=755 counter /site/cgi-bin/index.cgi
CMD ["httpd", "-f", "-p", "8000", "-h", "/site"]
