// A chat with NestJS on any number of instances. Start it twice, with a broker on localhost:6379:
//
//   npm install ./packages/npm/*.tgz @nestjs/common @nestjs/core @nestjs/platform-express @nestjs/platform-socket.io @nestjs/websockets @socket.io/redis-adapter reflect-metadata rxjs
//   npx tsc
//   PORT=3000 node dist/main.js
//   PORT=3001 node dist/main.js

import 'reflect-metadata';
import { Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { IoAdapter } from '@nestjs/platform-socket.io';
import { SubscribeMessage, WebSocketGateway, WebSocketServer } from '@nestjs/websockets';
import { createAdapter } from '@socket.io/redis-adapter';
import { connect, reconnectUsers } from 'carillon';
import type { Server, ServerOptions, Socket } from 'socket.io';

const carillon = connect(process.env.CARILLON ?? 'localhost:6379');

class CarillonIoAdapter extends IoAdapter {
  override createIOServer(port: number, options?: ServerOptions): Server {
    const server: Server = super.createIOServer(port, options);
    // The users may have missed events. Without a listener, that would end the process.
    carillon.on('gap', () => reconnectUsers(server));
    return server.adapter(createAdapter(carillon.pub, carillon.sub));
  }
}

@WebSocketGateway()
class Chat {
  @WebSocketServer()
  private readonly io!: Server;

  @SubscribeMessage('say')
  say(_sender: Socket, text: string): void {
    this.io.emit('said', text);
  }
}

@Module({ providers: [Chat] })
class App {}

async function main(): Promise<void> {
  const app = await NestFactory.create(App, { logger: ['error', 'warn'] });
  app.useWebSocketAdapter(new CarillonIoAdapter(app));
  await app.listen(process.env.PORT ?? 3000);
  console.log(await app.getUrl());
}

void main();
