# Three nodes and two instances of the chat demo, each with a sidecar, on one machine, to try it:
#
#   mkdir -m 700 deploy/secrets && openssl rand -hex 32 > deploy/secrets/cluster-secret
#   docker compose --file deploy/compose.yaml up --build
#
# Then open http://localhost:3000 and http://localhost:3001. It also works with podman-compose.
# Your own application reaches the nodes at 127.0.0.1:16379, 16380 and 16381, or as "carillon" inside this project.
name: carillon

x-node: &node
  image: carillon
  build:
    context: ..
    dockerfile: deploy/Dockerfile
  command:
    - serve
    - --client-addr=0.0.0.0:6379
    # Only for containers of this project and programs on this machine: the ports are published on loopback.
    - --allow-anonymous
    - --admin-addr=127.0.0.1:9379
    - --peer-addr=0.0.0.0:7379
    - --peers=node-a:7379,node-b:7379,node-c:7379
    - --expect=3
    - --cluster-secret-file=/run/secrets/cluster-secret
  read_only: true
  cap_drop:
    - ALL
  security_opt:
    - no-new-privileges:true
  secrets:
    - cluster-secret
  # Longer than drain-ms, which is two seconds.
  stop_grace_period: 20s
  restart: on-failure

# Keeps the connections of one application open while nodes stop or fail.
x-sidecar: &sidecar
  image: carillon
  # The nodes build the image.
  pull_policy: never
  command:
    - sidecar
    - --to=node-a:6379,node-b:6379,node-c:6379
    # For containers of this project: the port is not published.
    - --client-addr=0.0.0.0:6379
    # For the health check of the image.
    - --admin-addr=127.0.0.1:9379
  read_only: true
  cap_drop:
    - ALL
  security_opt:
    - no-new-privileges:true
  restart: on-failure
  depends_on:
    - node-a
    - node-b
    - node-c

x-chat: &chat
  image: carillon-chat
  build: examples/socketio-chat

services:
  node-a:
    <<: *node
    environment:
      CARILLON_NAME: node-a
      CARILLON_ADVERTISE_ADDR: node-a:7379
    ports:
      - "127.0.0.1:16379:6379"
    volumes:
      - node-a:/var/lib/carillon
    networks:
      default:
        aliases:
          - carillon
  node-b:
    <<: *node
    environment:
      CARILLON_NAME: node-b
      CARILLON_ADVERTISE_ADDR: node-b:7379
    ports:
      - "127.0.0.1:16380:6379"
    volumes:
      - node-b:/var/lib/carillon
    networks:
      default:
        aliases:
          - carillon
  node-c:
    <<: *node
    environment:
      CARILLON_NAME: node-c
      CARILLON_ADVERTISE_ADDR: node-c:7379
    ports:
      - "127.0.0.1:16381:6379"
    volumes:
      - node-c:/var/lib/carillon
    networks:
      default:
        aliases:
          - carillon
  sidecar-a: *sidecar
  sidecar-b: *sidecar
  chat-a:
    <<: *chat
    environment:
      INSTANCE: chat-a
      REDIS_HOST: sidecar-a
      # Turns off the chat's own timeout for a dead host.
      BROKER: sidecar
    depends_on:
      - sidecar-a
    ports:
      - "3000:3000"
  chat-b:
    <<: *chat
    environment:
      INSTANCE: chat-b
      REDIS_HOST: sidecar-b
      BROKER: sidecar
    depends_on:
      - sidecar-b
    ports:
      - "3001:3000"

volumes:
  node-a:
  node-b:
  node-c:

secrets:
  cluster-secret:
    # Use a file, not a variable: Compose cannot write a variable's secret into a read-only container.
    # The folder keeps other accounts out. The file stays readable, because the containers run as a user of their own.
    file: secrets/cluster-secret
