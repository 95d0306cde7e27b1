# The chat demo, for deploy/compose.yaml and deploy/examples/kubernetes-chat.
FROM docker.io/library/node:26-bookworm-slim
WORKDIR /app
COPY package.json package-lock.json ./
RUN npm ci --omit=dev && npm cache clean --force
COPY . .
ENV NODE_ENV=production HOST=0.0.0.0 PORT=3000
USER 65532:65532
EXPOSE 3000/tcp
CMD ["node", "server.mjs"]
