# Allows io_uring, which Docker's default seccomp profile blocks:
#   docker compose -f compose.yaml -f compose.io-uring.yaml up --build --wait
services:
  corelog-1: &with-io-uring
    security_opt:
      - seccomp=./seccomp.json
    environment:
      # Exit, and do not fall back to epoll, if the kernel still denies io_uring.
      KAFKA_IO_BACKEND: io_uring
  corelog-2: *with-io-uring
  corelog-3: *with-io-uring
