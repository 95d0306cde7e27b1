// The same chat with NestJS:
//
//   npm install ./packages/npm/*.tgz @nestjs/common @nestjs/core @nestjs/platform-express @nestjs/platform-socket.io @nestjs/websockets reflect-metadata rxjs typescript @types/node
//   npx tsc
//   SECRET=change-me PORT=3000 node dist/nestjs.mjs

import 'reflect-metadata';
import { fileURLToPath } from 'node:url';
import { Controller, Module, type OnApplicationShutdown, type OnModuleDestroy, Param, Post } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import type { NestExpressApplication } from '@nestjs/platform-express';
import { type OnGatewayInit, SubscribeMessage, WebSocketGateway, WebSocketServer } from '@nestjs/websockets';
import { connect, drain } from 'carillon';
import { createAdapter } from 'carillon/adapter';
import type { Server, Socket } from 'socket.io';
import { roomsOf, tokenOf, userOf } from './accounts.mjs';

const carillon = connect(process.env.CARILLON ?? 'localhost:6379');
carillon.on('unrecovered', ({ reason }) => console.log(`a user starts a new session: ${reason}`));

@Controller()
class Login {
  @Post('login/:name')
  logIn(@Param('name') name: string): { token: string } {
    return { token: tokenOf(name) };
  }
}

@WebSocketGateway({
  // A session continues for the same name, also with a fresh token.
  adapter: createAdapter(carillon, { identify: (socket) => socket.data.user.name }),
  connectionStateRecovery: {},
})
class Chat implements OnGatewayInit, OnModuleDestroy, OnApplicationShutdown {
  @WebSocketServer()
  private readonly io!: Server;

  afterInit(io: Server): void {
    io.use((socket, next) => {
      socket.data.user = userOf(socket.handshake.auth.token);
      next(socket.data.user ? undefined : new Error('please log in'));
    });
    // Better than `handleConnection`, whose promise NestJS hides. With the promise, the adapter knows when the session is complete.
    io.on('connection', async (socket) => {
      if (socket.recovered) return;
      const rooms = await roomsOf(socket.data.user);
      await socket.join(rooms);
      socket.emit('state', { rooms });
    });
  }

  // The browser repeats its request until it gets the result. NestJS sends none for `false` or `undefined`.
  @SubscribeMessage('say')
  say(socket: Socket, message?: { id: unknown; room: string; text: unknown }): { isValid: boolean } {
    const { id, room = '', text } = message ?? {};
    const isValid = socket.rooms.has(room) && typeof id === 'string' && typeof text === 'string';
    if (isValid) this.io.to(room).emit('said', { id, room, user: socket.data.user.name, text });
    return { isValid };
  }

  // NestJS waits for this hook before it closes the server.
  onModuleDestroy(): Promise<void> {
    return drain(this.io);
  }

  onApplicationShutdown(): Promise<void> {
    return carillon.close();
  }
}

@Module({ controllers: [Login], providers: [Chat] })
class App {}

const app = await NestFactory.create<NestExpressApplication>(App, { logger: ['error', 'warn'] });
app.useStaticAssets(fileURLToPath(new URL('../public', import.meta.url))).enableShutdownHooks();
await app.listen(process.env.PORT ?? 3000);
console.log(await app.getUrl());
